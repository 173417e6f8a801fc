#include "remote-syscall/guest/supervisor/own_signals.h"

#include <sys/syscall.h>

#include <algorithm>

#include "common/process/threads/queued_signal.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"
#include "remote-syscall/guest/journal/timed_call.h"

namespace drover {
namespace {

int signal_sent_by(const HeldCall& call) {
  return static_cast<int>(call.arguments[call.number == SYS_tgkill ? 2 : 1]);
}

bool is_brief(const HeldCall& call) {
  const auto poll = PollCall::of(call.number, call.arguments);
  return poll ? poll->timeout_ms == 0 : is_about_files(call.number, call.arguments);
}

}  // namespace

// As do_tkill in kernel/signal.c makes it.
siginfo_t own_signal(const Body& body, const HeldCall& call) {
  siginfo_t info{};
  info.si_signo = signal_sent_by(call);
  info.si_code = SI_TKILL;
  info.si_pid = body.home_pid;
  info.si_uid = body.home_uid;
  return info;
}

ThreadSupervisor* OwnSignals::target_of(const HeldCall& call) const {
  const auto argument = [&](std::size_t i) { return static_cast<std::int32_t>(call.arguments[i]); };
  const bool names_process = call.number == SYS_tgkill && argument(0) == body_.home_pid;
  if ((!names_process && call.number != SYS_tkill) || !is_only_handled(signal_sent_by(call)))
    return nullptr;
  const auto target =
      std::ranges::find(threads_, argument(names_process ? 1 : 0),
                        [](const ThreadSupervisor& thread) { return thread.thread().home_tid; });
  return target != threads_.end() && !target->state().gone() ? &*target : nullptr;
}

bool OwnSignals::can_answer(const HeldCall& call) const {
  const ThreadSupervisor* const target = target_of(call);
  return target != nullptr && target->state().is(RunState::kRunning) &&
         (target->thread().declared_mask & signal_bit(signal_sent_by(call))) == 0;
}

bool OwnSignals::can_answer_soon(const HeldCall& call) const {
  ThreadSupervisor* const target = target_of(call);
  if (target == nullptr || &target->thread() == &call.thread || can_answer(call)) return false;
  if (!target->state().in_call()) return target->state().is(RunState::kInMaskChange);
  return is_brief(target->forwarded_calls().last()) &&
         Clock::now() - target->parts().call.sent() < kBriefCall;
}

Result<ShortAnswer> OwnSignals::answer(const HeldCall& call) {
  if (!can_answer(call)) return ShortAnswer();
  ThreadSupervisor* const target = target_of(call);
  // Then it waits for the answer to this call.
  const bool is_sender = &target->thread() == &call.thread;
  if (is_sender) DROVER_CHECK(target->parts().control.hold_in_call());
  DROVER_CHECK(target->parts().signals.queue_own(own_signal(body_, call)));
  if (is_sender) target->parts().notification.await_firm_wait();
  return ShortAnswer(0);
}

Status OwnSignals::flush() {
  if (body_.untold_masks.empty()) return {};
  for (ThreadSupervisor& thread : threads_) DROVER_CHECK(thread.parts().mirror.tell_untold());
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
