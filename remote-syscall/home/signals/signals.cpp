#include "remote-syscall/home/signals/signals.h"

#include <string>
#include <utility>

#include "common/process/threads/queued_signal.h"
#include "remote-syscall/body_messages.h"

namespace drover {

Status HomeSignals::tell(const siginfo_t& info) {
  process_->effects.happened("signal " + std::to_string(info.si_signo));
  DROVER_TRY(const bool may_run, process_->before_news());
  if (!may_run) {
    untold_.push_back(info);
    return {};
  }
  SignalMessage message;
  message.tid = thread_->inner_tid();
  message.info = info;
  call_->note_signal();
  handled_ |= signal_bit(info.si_signo);
  ++signals_told_;
  const auto mask = thread_->thread().signal_mask();
  const bool blocked = !mask || (*mask & signal_bit(info.si_signo)) != 0;
  // Until a change of the mask is answered, the body's thread goes by the one before.
  message.although_blocked = blocked || telling_pending_ || unanswered_mask_ ? 1 : 0;
  if (message.although_blocked == 0) in_flight_.push_back({signals_told_, info});
  return process_->channel->send(static_cast<std::uint16_t>(FrameType::kSignal),
                                 encode_record(message));
}

// What was taken in a recall before is older than what is pending.
Status HomeSignals::tell_untold() {
  for (const siginfo_t& info : std::exchange(untold_, {})) {
    if (process_->has_handler(info.si_signo)) {
      DROVER_CHECK(tell(info));
    } else {
      untold_.push_back(info);
    }
  }
  return {};
}

void HomeSignals::note_seen(std::uint64_t signals) {
  while (!in_flight_.empty() && in_flight_.front().number <= signals) in_flight_.pop_front();
}

std::vector<siginfo_t> HomeSignals::take_unseen(SignalMask blocked) {
  std::vector<siginfo_t> voids;
  for (const Told& told : in_flight_) {
    if ((blocked & signal_bit(told.info.si_signo)) != 0) voids.push_back(told.info);
  }
  std::erase_if(in_flight_,
                [&](const Told& told) { return (blocked & signal_bit(told.info.si_signo)) != 0; });
  return voids;
}

void HomeSignals::note_taken(const siginfo_t& info) {
  if (is_pending_once(info)) taken_ |= signal_bit(info.si_signo);
}

void HomeSignals::begin_anew() {
  signals_told_ = 0;
  in_flight_.clear();
}

}  // namespace drover
