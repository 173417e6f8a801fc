// When something was done at home, by this node's clock. An answer's age counts from then, not from
// its request, which a busy home may have left waiting.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>

namespace drover {

class HomeClock {
 public:
  using Clock = std::chrono::steady_clock;

  /// The earliest time at which home's CLOCK_MONOTONIC can have said `home_ns`, for a request that
  /// was sent at `asked` and is answered `now`. The quickest of the recent requests tells best.
  Clock::time_point earliest(std::int64_t home_ns, Clock::time_point asked, Clock::time_point now) {
    constexpr int kMostDriftOneIn = 1000;  // each clock is slewed by 500 ppm at most (adjtimex(2))
    const Clock::time_point at_home{std::chrono::nanoseconds(home_ns)};
    Clock::time_point earliest = asked;
    if (least_offset_) {
      const auto by_others = at_home + *least_offset_ - (now - known_at_) / kMostDriftOneIn;
      if (by_others <= now) earliest = std::max(earliest, by_others);  // or we have been suspended
    }
    least_offset_ = earliest - at_home;
    known_at_ = now;
    return earliest;
  }

 private:
  std::optional<Clock::duration> least_offset_;  // of our clock from home's
  Clock::time_point known_at_;
};

}  // namespace drover
