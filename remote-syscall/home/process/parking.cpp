#include "remote-syscall/home/process/parking.h"

#include <algorithm>
#include <utility>

namespace drover {

Status HomeParking::park_if_due(bool in_group_stop) {
  if (!can_be_parked()) return {};
  if (in_group_stop) return thread_->park();
  if (std::chrono::steady_clock::now() < park_at_) return {};
  awaits_call_ = false;
  return thread_->park();
}

std::optional<std::chrono::nanoseconds> HomeParking::time_until_park() const {
  if (!can_be_parked()) return std::nullopt;
  return std::max(park_at_ - std::chrono::steady_clock::now(), std::chrono::nanoseconds::zero());
}

// What a signal does to a call that is about to go on, the kernel shall say when P is in it: that
// may take a while, if a signal is handled before it.
void HomeParking::await_call() {
  awaits_call_ = true;
  park_at_ = std::chrono::steady_clock::now() + kContinuedCallDelay;
}

void HomeParking::delay() {
  const auto now = std::chrono::steady_clock::now();
  if (now - replied_at_ < kLongParkDelay) lone_replies_ = 0;
  put_off_park(now);
}

void HomeParking::note_reply() {
  replied_at_ = std::chrono::steady_clock::now();
  park_at_ = replied_at_;
  if (awaits_call_)
    park_at_ += kContinuedCallDelay;
  else if (lone_replies_ < kLoneRepliesForNoDelay)
    put_off_park(replied_at_);
  lone_replies_ = std::min(lone_replies_ + 1, kLoneRepliesForNoDelay);
}

// A SIGSTOP during an injected call is reported only when the thread runs again (injection.h). So
// the thread is parked after kLongParkDelay even if the program keeps causing injected calls.
void HomeParking::put_off_park(std::chrono::steady_clock::time_point now) {
  if (std::exchange(runs_seen_, thread_->runs()) != thread_->runs()) last_run_seen_at_ = now;
  park_at_ = std::min(now + patience(now), last_run_seen_at_ + kLongParkDelay);
}

// Never long for the first of several threads: the kernel gives a signal for the process to one
// that is not stopped (wants_signal in kernel/signal.c), and programs expect it in their main
// thread.
std::chrono::milliseconds HomeParking::patience(std::chrono::steady_clock::time_point now) const {
  const bool leads_others = process_->threads->size() > 1 && thread_ == &process_->threads->front();
  const bool is_long = lone_replies_ < kLoneRepliesForShortDelay && !leads_others &&
                       now - thread_->signalled_at() > kSignalsExpected;
  return is_long ? kLongParkDelay : kParkDelay;
}

bool HomeParking::can_be_parked() const {
  return !process_->is_over(*thread_) && thread_->state() == HollowThread::State::kStopped;
}

}  // namespace drover
