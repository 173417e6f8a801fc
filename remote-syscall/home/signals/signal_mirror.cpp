#include "remote-syscall/home/signals/signal_mirror.h"

#include <sys/syscall.h>

#include <cstddef>
#include <cstdint>
#include <utility>

#include "common/process/injection/injection.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kDelivery{20};
constexpr std::chrono::milliseconds kMostStarved{500};
constexpr std::chrono::milliseconds kHandlersApart{20};
/// No more of the signals that a change of the mask unblocks are waited for.
constexpr int kMostTakenAtOnce = 1000;

}  // namespace

Status HomeSignalMirror::on_action(const ActionMessage& message) {
  if (is_known(message)) return {};
  parking_->note_activity();
  process_->effects.action_changes(message.signal, message.action);
  process_->actions[static_cast<std::size_t>(message.signal - 1)] = message.action;
  DROVER_CHECK(monitor_->stop());
  if (thread_->state() != HollowThread::State::kStopped) return {};
  DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
  const ForeignAddress at = thread_->scratch().data();
  DROVER_CHECK(process_->memory->write_record(at, message.action));
  DROVER_CHECK(injection.call("rt_sigaction", SYS_rt_sigaction,
                              {static_cast<std::uint64_t>(message.signal), at.value(), 0, 8}));
  return injection.end();
}

Result<std::vector<siginfo_t>> HomeSignalMirror::void_signals(const MaskMessage& message) {
  signals_->note_seen(message.signals_seen);
  if (parking_->awaits_call() && is_known(message)) return std::vector<siginfo_t>();
  DROVER_CHECK(monitor_->stop());
  return signals_->take_unseen(message.mask & ~message.kept);
}

Status HomeSignalMirror::on_mask(const MaskMessage& message) {
  if (parking_->awaits_call() && is_known(message)) return {};
  parking_->note_activity();
  signals_->note_mask(message.mask);
  DROVER_CHECK(monitor_->stop());
  if (thread_->state() != HollowThread::State::kStopped) return {};
  if (message.wants_answer == 0) return thread_->thread().set_signal_mask(message.mask);
  signals_->set_unanswered_mask(message.mask);
  return tell_unblocked(message.mask);
}

Status HomeSignalMirror::end_unblocking() {
  const auto mask = signals_->unanswered_mask();
  if (!mask || process_->is_over(*thread_)) return {};
  DROVER_CHECK(monitor_->stop_if_parked());
  if (process_->is_over(*thread_) || thread_->state() != HollowThread::State::kStopped) return {};
  return tell_unblocked(*mask);
}

// One that rests again already may have taken signals.
Status HomeSignalMirror::continue_after_stop() {
  if (process_->is_over(*thread_)) return {};
  DROVER_CHECK(monitor_->stop_if_parked());
  if (process_->is_over(*thread_) || thread_->state() != HollowThread::State::kStopped) return {};
  if (parking_->awaits_call()) {
    parking_->await_call();
    return {};
  }
  parking_->note_activity();
  if (const auto unanswered = signals_->unanswered_mask()) return tell_unblocked(*unanswered);
  DROVER_TRY(const SignalMask mask, thread_->thread().signal_mask());
  return tell_pending(mask);
}

// A guest that has taken a body over says all of it anew: that is no reason to be disturbed.
bool HomeSignalMirror::is_known(const ActionMessage& message) const {
  return process_->action(message.signal) == message.action;
}

bool HomeSignalMirror::is_known(const MaskMessage& message) const {
  if (message.wants_answer != 0 || thread_->state() != HollowThread::State::kStopped) return false;
  const auto mask = thread_->thread().signal_mask();
  return mask && *mask == message.mask;
}

// What is being given back comes before what is pending. And if it stops the process, what else it
// unblocks comes after the stop, and then the answer.
Status HomeSignalMirror::tell_unblocked(SignalMask mask) {
  if (process_->gives_back_signals()) return {};
  DROVER_CHECK(thread_->thread().set_signal_mask(mask));
  DROVER_CHECK(tell_pending(mask));
  if (process_->is_over(*thread_) || (thread_->in_group_stop() && !process_->recalling)) return {};
  signals_->set_unanswered_mask(std::nullopt);
  notice_starvation();
  return process_->channel->send(type(FrameType::kMaskSet),
                                 encode_record(MaskSet{thread_->inner_tid()}));
}

// Each handler that returns is followed by the next one, without an instruction in between: the
// signals come faster than they travel. At home they may not.
void HomeSignalMirror::notice_starvation() {
  const auto now = std::chrono::steady_clock::now();
  const bool at_once = now - std::exchange(unblocked_at_, now) < kHandlersApart;
  if (signals_->taken() == 0 || !at_once) {
    starves_since_.reset();
  } else if (!starves_since_) {
    starves_since_ = now;
  } else if (now - *starves_since_ > kMostStarved && !process_->event) {
    starves_since_.reset();
    process_->event.emplace().words = kTooManySignals;
  }
}

Status HomeSignalMirror::tell_pending(SignalMask mask) {
  signals_->set_telling_pending(true);
  Status told = requeued_->tell_without_room(mask, *signals_);
  if (told) told = signals_->tell_untold();
  if (told) told = take_pending(mask);
  signals_->set_telling_pending(false);
  return told;
}

// Lets P run for as long as it takes each signal that is pending and not blocked any more. What can
// have been pending once is taken once: a timer, or another process, may send it again faster than
// we take it. It comes after the call, as it might have at home.
Status HomeSignalMirror::take_pending(SignalMask mask) {
  signals_->clear_taken();
  for (int i = 0; i < kMostTakenAtOnce && !process_->event && !process_->is_over(*thread_); ++i) {
    if (thread_->in_group_stop()) break;
    DROVER_TRY(const SignalMask pending, pending_signals(thread_->tid()));
    if ((pending & ~mask & ~signals_->taken()) == 0) break;
    DROVER_CHECK(thread_->thread().set_signal_mask(mask | signals_->taken()));
    DROVER_CHECK(thread_->park());
    DROVER_TRY(const bool taken, thread_->await_stop(kDelivery));
    if (!taken) DROVER_CHECK(thread_->stop());  // it has vanished, as a stop does by a SIGCONT
    DROVER_CHECK(monitor_->look());
  }
  if (thread_->state() != HollowThread::State::kStopped || process_->is_over(*thread_)) return {};
  return thread_->thread().set_signal_mask(mask);
}

}  // namespace drover
