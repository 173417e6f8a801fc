// A descriptor that means one process for good, whoever has its pid later (pidfd_open(2)). It needs
// no privilege, and is readable once the process has ended.
#pragma once

#include <poll.h>
#include <sys/syscall.h>

#include <chrono>

#include "common/process/proc_stat.h"

namespace drover {

class Pidfd : public OwnedFd {
 public:
  static Result<Pidfd> open(pid_t pid) {
    Pidfd process;
    process.reset(static_cast<int>(::syscall(SYS_pidfd_open, pid, 0)));
    if (!process) return errno_error("process " + std::to_string(pid));
    return process;
  }

  /// ESRCH also if the pid is now that of a process that began at another time.
  static Result<Pidfd> open(pid_t pid, std::uint64_t start_ticks) {
    const Error gone{ESRCH, "process " + std::to_string(pid)};
    if (pid <= 0) return gone;
    // In this order: if the pid is still that process's, it was so when the pidfd was opened.
    DROVER_TRY(Pidfd process, open(pid));
    const auto stat = ProcStat::read(pid);
    if (!stat || (*stat)[ProcStat::kStartTicks] != start_ticks) return gone;
    return process;
  }

  /// False, with errno, if it was not sent (pidfd_send_signal(2)).
  bool signal(int number) const {
    return ::syscall(SYS_pidfd_send_signal, get(), number, nullptr, 0) == 0;
  }

  /// A descriptor of ours for one of its own; not valid, with errno, if that fails
  /// (pidfd_getfd(2)).
  OwnedFd duplicate(int fd) const {
    return OwnedFd(static_cast<int>(::syscall(SYS_pidfd_getfd, get(), fd, 0)));
  }

  /// A zombie has. A signal cuts the wait short.
  bool has_ended(std::chrono::milliseconds patience = {}) const {
    pollfd ended{get(), POLLIN, 0};
    return ::poll(&ended, 1, static_cast<int>(patience.count())) == 1;
  }
};

/// Pidfd::duplicate, for one use.
inline OwnedFd duplicate_descriptor(pid_t pid, int fd) {
  const auto process = Pidfd::open(pid);
  return process ? process->duplicate(fd) : OwnedFd();
}

}  // namespace drover
