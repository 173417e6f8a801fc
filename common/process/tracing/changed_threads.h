// Which traced threads have something to report, for a loop that waits for SIGCHLD among other
// things. Every stop and exit of a tracee sends that signal (ptrace(2), "Stopped states"), but
// several merge into one. So it is taken first, and then all threads that have changed are found.
#pragma once

#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "common/process/tracing/traced_thread.h"
#include "common/result.h"

namespace drover {

/// Takes signals from a signalfd(2) that does not block. If there are many, it stays readable.
inline SignalMask take_signals(int descriptor) {
  std::array<signalfd_siginfo, 4> infos;
  const ssize_t size = read(descriptor, infos.data(), sizeof infos);
  SignalMask taken = 0;
  for (ssize_t i = 0; i < size / static_cast<ssize_t>(sizeof infos[0]); ++i)
    taken |= signal_bit(static_cast<int>(infos[static_cast<std::size_t>(i)].ssi_signo));
  return taken;
}

/// A child or tracee whose change waits to be reported, which it still does afterwards. 0 if there
/// is none, -1 on an error.
inline pid_t peek_changed_child() {
  siginfo_t info{};
  const int failed = waitid(P_ALL, 0, &info, WEXITED | WSTOPPED | WNOHANG | WNOWAIT | __WALL);
  return failed != 0 ? -1 : info.si_pid;
}

/// Calls `look`, which polls a thread, for at least those of `threads` that have changed. The
/// kernel is asked which they are, to save a system call for each of the others. It names the same
/// one for as long as that has something to report, so after a few all are looked at.
template <class Threads, class TidOf, class Look>
Status look_at_changed(Threads& threads, TidOf tid_of, Look look) {
  constexpr std::size_t kMostPeeks = 4;
  for (std::size_t i = 0; i < kMostPeeks && threads.size() > 2; ++i) {
    const pid_t tid = peek_changed_child();
    if (tid == 0) return {};
    const auto changed = std::ranges::find(threads, tid, tid_of);
    if (changed == threads.end()) break;
    DROVER_CHECK(look(*changed));
  }
  for (auto& thread : threads) DROVER_CHECK(look(thread));
  return {};
}

}  // namespace drover
