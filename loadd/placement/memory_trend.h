// How much of a node's free memory is about to be taken.
#pragma once

#include <algorithm>
#include <chrono>
#include <deque>
#include <optional>

#include "common/placement/program_records.h"

namespace drover {

class MemoryTrend {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// A vector that was `made` then says that so many bytes are free. That is no mean, so it
  /// includes all that arrived before.
  void take(TimePoint made, double free) {
    while (!arrivals_.empty() && arrivals_.front().when <= made) arrivals_.pop_front();
    const double span = std::chrono::duration<double>(made - made_.value_or(made)).count();
    if (span > 0) filling_ += kLatestWeight * ((free_ - free) / span - filling_);
    free_ = free;
    made_ = made;
  }
  /// A job of ours has brought so many bytes there, or has freed them if they are negative.
  void note_arrival(TimePoint now, double bytes) {
    if (bytes != 0) arrivals_.push_back({now, bytes});
  }

  /// Gives the bytes that will be gone of those that are `free`.
  double coming(double free) const {
    double bytes = std::clamp(filling_ * kAhead, 0.0, kMostTaken * std::max(0.0, free));
    for (const Arrival& arrival : arrivals_) bytes += arrival.bytes;
    return bytes;
  }

 private:
  /// A node whose memory fills up is seen as it will be after so many seconds, in which a job can
  /// leave; but not with less than a quarter of what is free: programs that start grow for a
  /// moment.
  static constexpr double kAhead = 10;
  static constexpr double kMostTaken = 0.75;

  struct Arrival {
    TimePoint when;
    double bytes;
  };

  std::optional<TimePoint> made_;
  double free_ = 0;
  double filling_ = 0;  // bytes a second
  std::deque<Arrival> arrivals_;
};

}  // namespace drover
