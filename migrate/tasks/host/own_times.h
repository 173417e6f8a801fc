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

  /// Of a file of home's that the task has met.
  void note_foreign(const struct stat& status) {
    for (const timespec& time : {status.st_atim, status.st_mtim, status.st_ctim})
      if (time.tv_sec >= began_ns_ / 1'000'000'000 && time.tv_sec <= UINT32_MAX)
        foreign_.insert(in_ns(time));
  }

  /// What a time that the task sets stands for. A copy that has been a floating-point number may be
  /// rounded either way, and then cut to microseconds.
  wire::FileTime meaning_of(const timespec& time) const {
    const auto own = told_.lower_bound(in_ns(time) - kStepNs / 2);
    if (own != told_.end() && *own <= in_ns(time) + kStepNs)
      return file_time(wire::FileTime::COPIED, *own);
    if (!is_of_clock(time)) return file_time(wire::FileTime::CHOSEN, in_ns(time));
    const std::int64_t ahead_ns = offset_ns_ + now_ns(CLOCK_MONOTONIC) - now_ns(CLOCK_REALTIME);
    return file_time(wire::FileTime::COPIED, std::max<std::int64_t>(in_ns(time) + ahead_ns, 0));
  }

 private:
  static constexpr std::int64_t kStepNs = 1000;

  /// Java and Node.js touch a file by setting what the clock has just told them, in milliseconds. A
  /// whole second would lie in the past at home as well.
  bool is_of_clock(const timespec& time) const {
    constexpr std::int64_t kRoundingNs = 1'000'000;
    const auto foreign = foreign_.lower_bound(in_ns(time) - kRoundingNs);
    return time.tv_nsec != 0 && in_ns(time) >= began_ns_ &&
           in_ns(time) <= now_ns(CLOCK_REALTIME) + kRoundingNs &&
           (foreign == foreign_.end() || *foreign > in_ns(time) + kRoundingNs);
  }

  const std::int64_t began_ns_ = now_ns(CLOCK_REALTIME);
  std::int64_t offset_ns_;
  std::vector<std::int64_t> issued_;
  std::set<std::int64_t> told_, foreign_;
};

}  // namespace drover::tasks
