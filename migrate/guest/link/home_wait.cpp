#include "migrate/guest/link/home_wait.h"

#include <algorithm>

#include "common/keepalive.h"
#include "common/net/silence.h"

namespace drover {

Status HomeWait::run() {
  stopped_at_ = clock_.now();
  Status answered = await_answer();
  stopped_at_.reset();
  return answered;
}

bool HomeWait::is_in_vain() const {
  return stopped_at_ && clock_.now() - std::max(*stopped_at_, lease_.end()) > kRunPatience;
}

Status HomeWait::remind_home() {
  if (clock_.now() - spoken_at_ < kLease) return {};
  spoken_at_ = clock_.now();
  return home_.send(type(FrameType::kClockDone), {});
}

void HomeWait::set_back(ProcessState& state, std::optional<Clock::time_point> ran_until) const {
  if (!last_clock_) return;
  const std::chrono::nanoseconds seen = ran_until ? body_clock(*ran_until) : *last_clock_;
  state.monotonic_ns = std::min(state.monotonic_ns, seen.count());
  state.coarse_ns = std::min(state.coarse_ns, state.monotonic_ns);
}

Status HomeWait::await_answer() {
  std::size_t bytes = 0;
  while (clock_.now() - *stopped_at_ < kLongestHold) {
    keep_alive();
    DROVER_CHECK(ask());
    DROVER_TRY(std::optional<Frame> frame, home_.receive());
    if (!frame) {
      lease_.heard_out(clock_.now());
      pollfd home{home_.poll_fd(), home_.poll_events(), 0};
      clock_.poll({&home, 1}, kHeartbeatPeriod);
      continue;
    }
    lease_.hear();
    if (frame->type == type(FrameType::kHeartbeat)) continue;
    bytes += sizeof(Frame) + frame->payload.size();
    if (bytes > 2 * kMaxQueued) return malformed("too many messages from the home node");
    DROVER_TRY(const bool is_over, take(*std::move(frame)));
    if (is_over) return {};
  }
  return unreachable("the home node has not come back; killing the remote process");
}

// TCP repeats what is not acknowledged. A home that has given the body up, or has been rebooted,
// answers that with a reset.
Status HomeWait::ask() {
  const auto now = clock_.now();
  if (!asked_at_) {
    asked_at_ = spoken_at_ = now;
    return home_.send(type(FrameType::kClockAsk), {});
  }
  if (now - spoken_at_ < kHeartbeatPeriod || unacknowledged_bytes(home_.poll_fd()) > 0) return {};
  spoken_at_ = now;
  return home_.send(type(FrameType::kHeartbeat), encode_record(GuestHeartbeat{}));
}

/// True: the wait is over.
Result<bool> HomeWait::take(Frame frame) {
  if (frame.type != type(FrameType::kClockTell))
    return put_off_.emplace_back(std::move(frame)).type == type(FrameType::kDiscard);
  DROVER_TRY(const ClockReading home, ClockReading::decode(frame.payload));
  const auto asked_at = *std::exchange(asked_at_, std::nullopt);
  if (clock_.now() - asked_at > kRunPatience) return false;  // home may have slept since
  lease_.answered(asked_at);
  lease_.hear();
  if (!last_clock_ &&
      body_clock(asked_at) > std::chrono::nanoseconds(home.monotonic_ns) + kMargin) {
    last_clock_ = body_clock(*stopped_at_);
    spoken_at_ = {};
  }
  return true;
}

}  // namespace drover
