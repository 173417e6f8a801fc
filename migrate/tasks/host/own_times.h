// The times that a task's changes give to files. They are only placeholders for moments of its
// commit (agent/commit_clock.h), so each is unique, and is recognized when the task copies it.
#pragma once

#include <algorithm>
#include <set>
#include <vector>

#include "common/clock.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class OwnTimes {
 public:
  /// `start_ns`: home's wall clock when it sent the task.
  explicit OwnTimes(std::int64_t start_ns)
      : offset_ns_(std::clamp<std::int64_t>(start_ns, 0, INT64_MAX / 2) - now_ns(CLOCK_MONOTONIC)) {
  }

  /// A whole number of microseconds, and later than all before.
  timespec next() {
    const std::int64_t now = (offset_ns_ + now_ns(CLOCK_MONOTONIC)) / kStepNs * kStepNs;
    issued_.push_back(std::max(now, latest_ns() + kStepNs));
    return time_at(latest_ns());
  }
  std::int64_t latest_ns() const { return issued_.empty() ? 0 : issued_.back(); }

  /// The task may have learned the times of this file.
  void tell(const struct stat& status) {
    for (const timespec& time : {status.st_atim, status.st_mtim, status.st_ctim})
      if (std::ranges::binary_search(issued_, in_ns(time))) told_.insert(in_ns(time));
  }

  /// What a time that the task sets stands for. A copy that has been a floating-point number may be
  /// rounded either way, and then cut to microseconds.
  wire::FileTime meaning_of(const timespec& time) const {
    const auto own = told_.lower_bound(in_ns(time) - kStepNs / 2);
    if (own != told_.end() && *own <= in_ns(time) + kStepNs)
      return file_time(wire::FileTime::COPIED, *own);
    return file_time(wire::FileTime::CHOSEN, in_ns(time));
  }

 private:
  static constexpr std::int64_t kStepNs = 1000;

  std::int64_t offset_ns_;
  std::vector<std::int64_t> issued_;
  std::set<std::int64_t> told_;
};

}  // namespace drover::tasks
