// Processes that have part of their state in common (clone(2), kcmp(2)) stay at home.
//
//   CLONE_VM     Each would miss the other's stores. CLONE_SIGHAND needs it, and a child of
//   vfork(2)
//                has it until its exec.
//   CLONE_FILES  The node reads ahead and collects writes by descriptor numbers.
//   CLONE_FS     The node answers lookups of relative paths.
//
// What CLONE_SYSVSEM and CLONE_IO share stays in P, where the calls that use it are made. A process
// that is away comes home to make a pair, unless that is by vfork.
#pragma once

#include <sys/types.h>

#include "common/result.h"

namespace drover {

enum class CloneSearch {
  /// Its parent and children: quick, for the moment before it is traced. A child in its memory may
  /// be about to trace it too, as the leak check of sanitizers does, and would fail.
  kFamily,
  /// For a process that is stopped, and can make no more.
  kProcesses,
  /// Too slow for the pause. It also finds a process whose main thread has exited.
  kThreads,
};

/// An error says what it shares, and with whom. Most pairs are brief, so their end is awaited for a
/// moment. A thread that waits in vfork does not count: it stops only when its child has left.
Status check_shares_nothing(pid_t pid, CloneSearch search);

}  // namespace drover
