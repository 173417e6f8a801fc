// What home's link costs the work that is away, whether that has been moved or is a task.
#pragma once

#include <algorithm>

#include "common/local/local.pb.h"

namespace drover {

/// A *use* is the seconds for which some work needs the link, for each second that it computes.
/// The link is shared evenly among those that wait for it.
class LinkLoad {
 public:
  LinkLoad() = default;
  explicit LinkLoad(const local::LinkUse& told) : sum_(told.sum()), squares_(told.squares()) {}

  void add(double use) { *this += LinkLoad(use, use * use); }
  void remove(double use) { *this += LinkLoad(-use, -use * use); }
  LinkLoad& operator+=(const LinkLoad& other) {
    sum_ = std::max(0.0, sum_ + other.sum_);
    squares_ = std::max(0.0, squares_ + other.squares_);
    return *this;
  }

  /// The seconds that one more use takes, with those that others lose by it. Each of its seconds
  /// waits once for everybody in the queue, and holds each of them up once.
  double cost(double use) const { return use * (1 + 2 * waiting()); }

  local::LinkUse to_message() const {
    local::LinkUse message;
    message.set_sum(sum_);
    message.set_squares(squares_);
    return message;
  }

 private:
  LinkLoad(double sum, double squares) : sum_(sum), squares_(squares) {}

  /// Whatever is wanted beyond the link's time waits, in pieces of the mean use. Heavy users count
  /// for more in that mean, since they are the ones in the queue.
  double waiting() const { return sum_ > 1 && squares_ > 0 ? (sum_ - 1) * sum_ / squares_ : 0; }

  double sum_ = 0;
  double squares_ = 0;
};

}  // namespace drover
