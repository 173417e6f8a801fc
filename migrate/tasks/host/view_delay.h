// Whether the view has lately held a task up by so much that a time limit within it means nothing.
#pragma once

#include <algorithm>
#include <chrono>

namespace drover::tasks {

class ViewDelay {
 public:
  using Clock = std::chrono::steady_clock;
  /// Large is over a tenth of any period that lasts until now, and 10 ms more: a limit that
  /// leaves less to spare is missed on a busy home, too.
  static constexpr int kShareDivisor = 10;
  static constexpr std::chrono::milliseconds kLeast{10};

  /// The task has waited for the view during that time.
  void add(Clock::time_point from, Clock::time_point until) {
    excess_ = excess_at(from) + (until - from) - (until - from) / kShareDivisor;
    until_ = until;
  }
  bool is_large(Clock::time_point now) const { return excess_at(now) > kLeast; }

 private:
  Clock::duration excess_at(Clock::time_point now) const {
    return std::max(excess_ - (now - until_) / kShareDivisor, Clock::duration::zero());
  }

  Clock::duration excess_{0};
  Clock::time_point until_;
};

}  // namespace drover::tasks
