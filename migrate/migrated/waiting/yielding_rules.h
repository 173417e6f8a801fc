// Which processes of one job give their CPU to the deputy of another. It neither reads a clock nor
// looks at a process.
//
// A deputy without root has no more priority than the job. Among N workers it needs N times as long
// to send one of them, which exceeds the limit of the pause, so no worker would ever leave a
// crowded home. So the others are held during such a pause, for less than kLongestLag, and then
// run for kLeastRunBetweenStops.
#pragma once

#include <set>

#include "migrate/migrated/waiting/waiting_rules.h"
#include "migrate/process_holder.h"

namespace drover {

class YieldingRules {
 public:
  using TimePoint = WaitingRules::TimePoint;

  static constexpr std::chrono::milliseconds kLongest{850};
  static_assert(kLongest < kLongestLag);

  /// `processes`: as for WaitingRules. `paused`: those that stand still for their moves.
  void update(TimePoint now, double cpus, const std::vector<WaitingRules::Process>& processes,
              const std::set<pid_t>& paused);
  const std::set<pid_t>& yielding() const { return yielding_; }

 private:
  std::set<pid_t> yielding_;
  TimePoint until_;  // of the hold, or of the rest after it
};

}  // namespace drover
