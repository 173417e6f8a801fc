// The threads on a node that are not ours, as a whole number that changes only on evidence.
#pragma once

#include <algorithm>
#include <cmath>
#include <utility>

namespace drover {

struct ThreadCount {
  /// A count changes when the load differs from it by more. That is over half a thread, so that a
  /// load between two counts does not flip it.
  static constexpr double kStep = 0.6;

  double threads = 0;
  double light = 0;  ///< load beyond those
  double last_least = 0;

  /// A vector has shown that there are between `least` and `most`. `twice`: the count rises only if
  /// the vector before agrees, since daemons that work for a moment are no load.
  void take(double least, double most, bool twice) {
    const double before = std::exchange(last_least, least);
    if (twice) least = std::min(least, before);
    if (least > threads + kStep)
      threads = std::round(least);
    else if (most < threads - kStep)
      threads = std::max(0.0, std::round(most));
    light = std::max(0.0, least - threads);
  }
};

}  // namespace drover
