#include "migrate/guest/rerun/rerun_clock.h"

#include <algorithm>

namespace drover {

// A process that was stopped for hours does not work for as long.
void RerunClock::note_work(std::int64_t used_ns, std::int64_t due) {
  constexpr double kOverduePace = 0.25;
  const std::int64_t worked_ns = std::max<std::int64_t>(0, used_ns - built_ns_ - used_ns_);
  used_ns_ += worked_ns;
  for (; next_mark_ < marks_.size(); ++next_mark_) {
    const RecordedRun::Mark& mark = marks_[next_mark_];
    if (mark.time_ns <= due && has_worked_amply(mark.cpu_ns)) skip_to(mark.time_ns);
    if (mark.time_ns > now()) break;
  }
  double pace = now() > due ? kOverduePace : 1;
  if (next_mark_ > 0 && next_mark_ < marks_.size()) {
    const RecordedRun::Mark &from = marks_[next_mark_ - 1], &to = marks_[next_mark_];
    pace /= std::max(1.0,
                     static_cast<double>(to.cpu_ns - from.cpu_ns) /
                         static_cast<double>(std::max<std::int64_t>(1, to.time_ns - from.time_ns)));
  }
  skip_to(now() + static_cast<std::int64_t>(static_cast<double>(worked_ns) * pace));
}

// A mark's CPU time may lag by a tick, and another CPU may be slower.
bool RerunClock::has_worked_amply(std::int64_t recorded_ns) const {
  constexpr std::int64_t kMarginNs = 50'000'000;
  return used_ns_ > recorded_ns + recorded_ns / 2 + kMarginNs;
}

}  // namespace drover
