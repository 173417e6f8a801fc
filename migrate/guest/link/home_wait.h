// What a guest does while its body is stopped at the end of its lease (docs/internals/protocol.md,
// "Leases and clocks").
//
// CLOCK_MONOTONIC does not count the time in which a machine is suspended (clock_gettime(2)), and
// the offsets of a time namespace are fixed once it has a process (time_namespaces(7)). So after a
// sleep of home's, the body's clock is ahead for good, and a deadline that the program computed
// from it would be hours away at home. Such a body never runs again: the process has to move.
#pragma once

#include <chrono>
#include <deque>
#include <optional>

#include "common/net/secure_channel.h"
#include "migrate/guest/link/body_lease.h"
#include "migrate/image/image.h"
#include "migrate/link_clock.h"

namespace drover {

class HomeWait {
 public:
  /// All outlive this. `clock_ahead`: the body's CLOCK_MONOTONIC, of the guest's.
  HomeWait(LinkClock& clock, SecureChannel& home, BodyLease& lease, std::deque<Frame>& put_off,
           std::chrono::nanoseconds clock_ahead)
      : clock_(clock), home_(home), lease_(lease), put_off_(put_off), clock_ahead_(clock_ahead) {}

  /// Returns when home has renewed the lease, or has no more use for the body. Fails with the
  /// channel, or after kLongestHold.
  Status run();
  /// Whether that is under way, and takes longer than a home that is up needs to answer.
  bool is_in_vain() const;

  /// Whether the body's clock has been found ahead of home's. The rest is for such a body.
  bool must_move() const { return last_clock_.has_value(); }
  /// Asks home to fetch it, now and then.
  Status remind_home();
  /// Its next place need only wait for the time that the program may have seen.
  /// `ran_until`: as BodySupervisor::ran_until.
  void set_back(ProcessState& state, std::optional<BodyLease::Clock::time_point> ran_until) const;

 private:
  using Clock = BodyLease::Clock;

  std::chrono::nanoseconds body_clock(Clock::time_point at) const {
    return at.time_since_epoch() + clock_ahead_;
  }
  Status await_answer();
  Status ask();
  Result<bool> take(Frame frame);

  LinkClock& clock_;
  SecureChannel& home_;
  BodyLease& lease_;
  std::deque<Frame>& put_off_;
  std::chrono::nanoseconds clock_ahead_;
  std::optional<Clock::time_point> stopped_at_;
  std::optional<Clock::time_point> asked_at_;  // for home's clocks, without an answer yet
  std::optional<std::chrono::nanoseconds> last_clock_;
  Clock::time_point spoken_at_;
};

}  // namespace drover
