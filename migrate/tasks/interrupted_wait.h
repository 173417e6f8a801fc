// A traced thread is woken even by a signal that it ignores, and some calls then fail with EINTR
// (ptrace(2), "BUGS").
#pragma once

#include <sys/syscall.h>

#include <algorithm>

#include "common/process/tracing/traced_thread.h"

namespace drover::tasks {

/// For a stopped thread. With the kernel's ERESTARTNOHAND the call fails only if a handler runs.
inline void hide_interruption(const TracedThread& thread) {
  constexpr std::array<unsigned long long, 4> kWaits{SYS_epoll_wait, SYS_epoll_pwait,
                                                     SYS_epoll_pwait2, SYS_rt_sigtimedwait};
  Registers registers{};
  if (!thread.read_registers(registers) || static_cast<long>(registers.rax) != -EINTR ||
      std::ranges::count(kWaits, registers.orig_rax) == 0)
    return;
  registers.rax = kErestartnohand;
  static_cast<void>(thread.set_registers(registers));
}

}  // namespace drover::tasks
