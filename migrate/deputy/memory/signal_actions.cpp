#include "migrate/deputy/memory/signal_actions.h"

#include <sys/syscall.h>

#include "common/process/threads/queued_signal.h"

namespace drover {
namespace {

/// The kernel drops flags that it does not know, and signals that cannot be blocked.
KernelSigaction as_kernel_keeps(KernelSigaction action) {
  constexpr std::uint64_t kExposeTagBits = 0x800, kHasRestorer = 0x0400'0000;
  action.flags &= SA_NOCLDSTOP | SA_NOCLDWAIT | SA_SIGINFO | SA_ONSTACK | SA_RESTART | SA_NODEFER |
                  SA_RESETHAND | kExposeTagBits | kHasRestorer;
  action.mask &= ~(signal_bit(SIGKILL) | signal_bit(SIGSTOP));
  return action;
}

}  // namespace

Status load_actions(Injection& injection, const ForeignMemory& memory, ForeignAddress room,
                    const std::array<KernelSigaction, kSignalCount>& wanted) {
  const auto place_of = [&](std::uint64_t signal) {
    return (room + (signal - 1) * sizeof(KernelSigaction)).value();
  };
  std::vector<InjectedCall> calls;
  for (std::uint64_t signal = 1; signal <= kSignalCount; ++signal)
    calls.push_back({"rt_sigaction", SYS_rt_sigaction, {signal, 0, place_of(signal), 8}});
  DROVER_CHECK(injection.call_all(memory, calls));
  DROVER_TRY(const auto had, (memory.read_record<std::array<KernelSigaction, kSignalCount>>(room)));

  calls.clear();
  for (std::uint64_t signal = 1; signal <= kSignalCount; ++signal) {
    const bool same = as_kernel_keeps(had[signal - 1]) == as_kernel_keeps(wanted[signal - 1]);
    if (same || signal == SIGKILL || signal == SIGSTOP) continue;
    calls.push_back({"rt_sigaction", SYS_rt_sigaction, {signal, place_of(signal), 0, 8}});
  }
  if (calls.empty()) return {};
  DROVER_CHECK(memory.write_record(room, wanted));
  return injection.call_all(memory, calls);
}

Status ignore_traps_again(const TracedThread& thread, const ForeignMemory& memory,
                          ForeignAddress room, const KernelSigaction& wanted) {
  if (wanted.handler != kSigIgn) return {};
  DROVER_CHECK(memory.write_record(room, wanted));
  DROVER_TRY(Injection injection, Injection::returning(thread, memory));
  DROVER_CHECK(injection.call("rt_sigaction", SYS_rt_sigaction, {SIGTRAP, room.value(), 0, 8}));
  return injection.end();
}

}  // namespace drover
