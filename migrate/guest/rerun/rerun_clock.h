// The time of a rerun. As in an exact replay it passes no faster than the body works, so a search
// with a time limit does its work again. It passes at a quarter of that pace while a required step
// is overdue, so that a slower node does not make threads time out on each other.
#pragma once

#include "migrate/guest/rerun/recorded_run.h"

namespace drover {

class RerunClock {
 public:
  /// Both outlive this. `used_ns`: the CPU time that it has taken to build the body.
  RerunClock(ReplayClock& clock, const std::vector<RecordedRun::Mark>& marks, std::int64_t used_ns)
      : clock_(clock), marks_(marks), built_ns_(used_ns) {}

  std::int64_t now() const { return clock_.now(); }
  /// The time of the journal's last mark.
  std::int64_t end() const { return marks_.empty() ? 0 : marks_.back().time_ns; }
  /// The CPU time that the lost body has used since the image.
  std::int64_t recorded_cpu_ns() const { return marks_.empty() ? 0 : marks_.back().cpu_ns; }

  /// The body has used so much CPU time in all. `due`: the time of the first required step.
  void note_work(std::int64_t used_ns, std::int64_t due);
  /// For time that no work has to fill.
  void skip_to(std::int64_t time) { clock_.skip_to(time); }
  /// Whether the body must be beyond the point at which the lost one had used so much CPU time.
  bool has_worked_amply(std::int64_t recorded_ns) const;
  /// The same if its threads have also done work that came later then.
  bool has_worked_ahead(std::int64_t recorded_ns) const {
    return has_worked_amply(recorded_ns + recorded_cpu_ns() / 2);
  }

 private:
  ReplayClock& clock_;
  const std::vector<RecordedRun::Mark>& marks_;
  std::int64_t built_ns_;
  std::int64_t used_ns_ = 0;  // since then
  std::size_t next_mark_ = 0;
};

}  // namespace drover
