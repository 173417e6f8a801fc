// mosrun --timeout, as in parallel(1): a time, or a percentage of the median time of the commands
// that have succeeded.
#pragma once

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "common/result.h"

namespace drover::mosrun {

class TimeLimit {
 public:
  using Seconds = std::chrono::duration<double>;
  /// A median needs so many runs. It is that of the last kMostRuns.
  static constexpr std::size_t kLeastRuns = 3, kMostRuns = 1000;

  static Result<TimeLimit> parse(const std::string& text);

  void add_success(Seconds took);
  /// Nothing while there is none.
  std::optional<Seconds> get() const { return limit_; }

 private:
  std::optional<Seconds> limit_;
  double factor_ = 0;  // of the median; 0 if the limit is fixed
  std::vector<Seconds> runs_;
};

}  // namespace drover::mosrun
