// Whether the view has lately held a task up by so much that a time limit within it means nothing.
#pragma once

#include <algorithm>
#include <chrono>

namespace drover::tasks {

class ViewDelay {
 public:
  using Clock = std::chrono::steady_clock;

  /// Large is, of any period that lasts until now, `least` more than one part in `parts`.
  ViewDelay(int parts, Clock::duration least) : parts_(parts), least_(least) {}

  /// The task has waited for the view during that time.
  void add(Clock::time_point from, Clock::time_point until) {
    excess_ = excess_at(from) + (until - from) - (until - from) / parts_;
    until_ = until;
  }
  bool is_large(Clock::time_point now) const { return excess_at(now) > least_; }

 private:
  Clock::duration excess_at(Clock::time_point now) const {
    return std::max(excess_ - (now - until_) / parts_, Clock::duration::zero());
  }

  int parts_;
  Clock::duration least_, excess_{0};
  Clock::time_point until_;
};

}  // namespace drover::tasks
