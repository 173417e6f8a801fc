#include "remote-syscall/guest/stops/thread_control.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <optional>
#include <utility>

namespace drover {
namespace {

/// SIGKILL takes a thread out of its stop. `look` hears of its end.
Status unless_killed(const Status& request) {
  return request || request.error().code == ESRCH ? Status{} : request;
}

}  // namespace

Status ThreadControl::run() {
  DROVER_CHECK(restart_.note_stopped_call());
  // Before it runs: what they interrupt is the call that it was stopped in.
  DROVER_CHECK(signals_.queue_arrived());
  state_.enter(RunState::kRunning);
  signals_.forget_flood();
  return thread_.thread.resume();
}

// A frozen one can still be killed.
Status ThreadControl::look() {
  if (state_.gone()) return {};
  DROVER_TRY(const std::optional<Stop> stop, thread_.thread.poll());
  if (stop) interrupted_ = false;  // for a move that has been given up
  return stop ? stops_.on_stop(*stop) : Status{};
}

// Signals that its new mask lets through may be on their way to where it goes, for home tells of
// none any more: they come before the call returns that has changed the mask.
Status ThreadControl::interrupt_mask_change() {
  if (!state_.is(RunState::kInMaskChange) || state_.gone()) return {};
  interrupted_ = true;
  return thread_.thread.interrupt();
}

Status ThreadControl::begin_to_stop() {
  if (state_.frozen() || state_.gone() || state_.leaving() || interrupted_) return {};
  interrupted_ = true;
  return thread_.thread.interrupt();
}

Status ThreadControl::freeze(std::chrono::steady_clock::time_point call_sent) {
  while (state_.leaving() && !state_.gone()) {
    DROVER_TRY(const Stop stop, thread_.thread.wait_for_stop());
    DROVER_CHECK(stops_.on_stop(stop));
  }
  if (state_.is(RunState::kFrozen) || state_.gone()) return {};
  if (state_.is(RunState::kGroupStopped)) {
    state_.enter(RunState::kFrozen);
  } else {
    DROVER_CHECK(stop_now());
  }
  if (state_.gone()) return {};
  DROVER_CHECK(restart_.prepare_for_move(signals_, call_sent));
  return signals_.forget_vanished();
}

Status ThreadControl::group_stop() {
  if (!state_.is(RunState::kRunning) || state_.gone()) return {};
  DROVER_CHECK(stop_now());
  if (!state_.gone()) state_.enter(RunState::kGroupStopped);
  return {};
}

Status ThreadControl::hold_in_call() {
  if (!body_.is_freezable || state_.is(RunState::kInCallStopped) || state_.gone()) return {};
  DROVER_CHECK(thread_.thread.interrupt());
  DROVER_TRY(const Stop stop, thread_.thread.wait_for_stop());
  interrupted_ = false;
  if (stop.gone()) return stops_.on_stop(stop);
  // The answer discards the signal of this stop, which is to come after the call.
  if (stop.kind == Stop::Kind::kSignal) {
    // One from the node is not to pass for ours.
    if (const auto info = thread_.thread.signal_info(); info && info->si_code != SI_TKILL)
      kill(body_.pid, stop.signal);
    else
      syscall(SYS_tgkill, body_.pid, thread_.tid, stop.signal);
  }
  if (!state_.is(RunState::kInMaskChange)) state_.enter(RunState::kInCallStopped);
  return unless_killed(notification_.place_in_call());
}

Status ThreadControl::finish_mask_change() {
  if (state_.gone()) return {};
  const Result<Stop> end = execute_held_call();
  if (!end) return unless_killed(end.error());
  if (end->gone()) return stops_.on_stop(*end);
  DROVER_CHECK(signals_.queue_arrived());
  // Any stop since has used it up.
  if (interrupted_) DROVER_CHECK(unless_killed(thread_.thread.interrupt()));
  return unless_killed(thread_.thread.resume());
}

// By the instruction in the scratch, whose calls the filter does not hold.
Result<Stop> ThreadControl::execute_held_call() {
  const TracedThread& thread = thread_.thread;
  DROVER_TRY(const Registers held, thread.registers());
  Registers r = held;
  r.rip = body_.scratch.in_trapping_call().value();
  DROVER_CHECK(thread.set_registers(r));
  for (;;) {
    DROVER_TRY(const std::optional<Stop> other, thread.enter_call());
    if (!other) break;
    if (other->gone()) return *other;
  }
  DROVER_CHECK(thread.resume_to_syscall());
  DROVER_TRY(const Stop end, thread.wait_for_stop());
  if (end.gone()) return end;
  DROVER_TRY(r, thread.registers());
  if (r.orig_rax != held.orig_rax) return end;  // rt_sigreturn has set all registers
  r.rip = r.rcx = held.rip;
  DROVER_CHECK(thread.set_registers(r));
  return end;
}

// Stopped first, then answered.
Status ThreadControl::stop_in_call(std::int64_t result) {
  DROVER_CHECK(hold_in_call());
  if (state_.gone()) return {};
  DROVER_CHECK(thread_.thread.interrupt());
  notification_.await_firm_wait();
  DROVER_CHECK(notification_.answer(result));
  return wait_frozen();
}

Status ThreadControl::need_home(int call) {
  DROVER_CHECK(stop_in_call(restart_.if_signalled()));
  if (state_.gone()) return {};
  return home_.send_need_home(call);
}

Status ThreadControl::stop_now() {
  if (!std::exchange(interrupted_, false)) DROVER_CHECK(thread_.thread.interrupt());
  return wait_frozen();
}

Status ThreadControl::wait_frozen() {
  state_.enter(RunState::kFreezing);
  Status stopped = wait_for_freeze();
  if (state_.is(RunState::kFreezing)) state_.enter(RunState::kRunning);  // it is gone
  return stopped;
}

Status ThreadControl::wait_for_freeze() {
  const TracedThread& thread = thread_.thread;
  for (;;) {
    DROVER_TRY(const Stop stop, thread.wait_for_stop());
    if (stop.gone()) return stops_.on_stop(stop);
    if (stop.by_event()) {
      DROVER_TRY(const bool faults, fault_waits(thread_.tid));
      if (!faults) break;
      // An interrupt is always told first; only then does it come to the fault.
      DROVER_CHECK(thread.resume());
      DROVER_TRY(const Stop fault, thread.wait_for_stop());
      if (fault.gone()) return stops_.on_stop(fault);
      DROVER_CHECK(thread.interrupt());
      DROVER_CHECK(stops_.on_stop(fault));
      if (state_.frozen()) break;
      continue;
    }
    DROVER_CHECK(stops_.on_stop(stop));
    if (state_.frozen()) break;  // a fault: it stays where it is
  }
  state_.enter(RunState::kFrozen);
  DROVER_CHECK(restart_.recognize_futex_wait());
  return restart_.restart_unseen_call();
}

}  // namespace drover
