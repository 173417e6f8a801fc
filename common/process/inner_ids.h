// The ids of a process that runs in a pid namespace below ours (pid_namespaces(7)). The program,
// its body and all messages between deputy and supervisor use the inner ids; ptrace(2) and /proc at
// home take the outer ones. For any other process the two are the same.
#pragma once

#include <sys/types.h>

#include "common/result.h"

namespace drover {

struct InnerIds {
  pid_t pid = 0;  ///< what getpid(2) tells the thread
  pid_t tid = 0;  ///< and gettid(2)
  bool nested = false;

  /// By NStgid and NSpid of proc_pid_status(5). Of a thread that has gone: its outer id.
  static InnerIds of(pid_t outer_tid);
};

/// The outer id of the thread of `outer_pid` that calls itself `inner_tid`.
Result<pid_t> outer_thread_id(pid_t outer_pid, pid_t inner_tid);
/// The outer id of the child that the thread `outer_parent` knows as `inner_pid`.
Result<pid_t> outer_child_id(pid_t outer_parent, pid_t inner_pid);

}  // namespace drover
