#include "remote-syscall/guest/signals/own_signals.h"

#include <sys/syscall.h>

#include <algorithm>

#include "common/process/threads/queued_signal.h"

namespace drover {

Result<ShortAnswer> OwnSignals::answer(const HeldCall& call) {
  const auto argument = [&](std::size_t i) { return static_cast<std::int32_t>(call.arguments[i]); };
  const bool names_process = call.number == SYS_tgkill && argument(0) == body_.home_pid;
  if (!names_process && call.number != SYS_tkill) return ShortAnswer();
  const std::int32_t tid = argument(names_process ? 1 : 0);
  const int signal = argument(names_process ? 2 : 1);
  if (!is_only_handled(signal)) return ShortAnswer();
  const auto target = std::ranges::find(
      threads_, tid, [](const ThreadSupervisor& thread) { return thread.thread().home_tid; });
  if (target == threads_.end() || !target->state().is(RunState::kRunning) ||
      target->state().gone() || (target->thread().declared_mask & signal_bit(signal)) != 0) {
    return ShortAnswer();
  }
  siginfo_t info{};  // as do_tkill in kernel/signal.c makes it
  info.si_signo = signal;
  info.si_code = SI_TKILL;
  info.si_pid = body_.home_pid;
  info.si_uid = body_.home_uid;
  DROVER_CHECK(target->on_own_signal(info, /*is_sender=*/tid == call.thread.home_tid));
  return ShortAnswer(0);
}

Status OwnSignals::flush() {
  if (body_.untold_masks.empty()) return {};
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.tell_untold_mask());
  return {};
}

std::optional<Shortcut::Clock::time_point> OwnSignals::due() const {
  std::optional<Clock::time_point> first;
  for (const auto& [tid, mask] : body_.untold_masks) {
    if (!first || mask.since + kMostUntold < *first) first = mask.since + kMostUntold;
  }
  return first;
}

// Whatever their actions are, SIGCONT and the stop signals discard each other when they are sent.
bool OwnSignals::is_only_handled(int signal) const {
  if (signal < 1 || signal >= kFirstRealtime) return false;
  if (signal == SIGCONT || (kStopSignals & signal_bit(signal)) != 0) return false;
  const KernelSigaction& action = body_.actions[static_cast<std::size_t>(signal - 1)];
  return action.handler > kSigIgn && (action.flags & SA_RESETHAND) == 0;
}

}  // namespace drover
