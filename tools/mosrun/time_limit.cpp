#include "tools/mosrun/time_limit.h"

#include <algorithm>

#include "common/units.h"

namespace drover::mosrun {

Result<TimeLimit> TimeLimit::parse(const std::string& text) {
  TimeLimit made;
  std::string_view rest = text;
  if (const auto percent = take_decimal(rest); percent && rest == "%")
    made.factor_ = *percent / 100;
  else
    made.limit_ = parse_duration(text);
  if (!made.limit_ && made.factor_ == 0)
    return invalid_input("--timeout: must be a time such as 90, 20m or 1h30m, or a percentage");
  return made;
}

void TimeLimit::add_success(Seconds took) {
  if (factor_ == 0) return;
  if (runs_.size() == kMostRuns) runs_.erase(runs_.begin());
  runs_.push_back(took);
  if (runs_.size() < kLeastRuns) return;
  std::vector<Seconds> sorted = runs_;
  const auto median = sorted.begin() + std::ssize(sorted) / 2;
  std::ranges::nth_element(sorted, median);
  limit_ = *median * factor_;
}

}  // namespace drover::mosrun
