// The time stamp counter of a lost node, as far as its journal tells it.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

namespace drover {

class CounterSamples {
 public:
  /// In the journal's order. Times are nanoseconds of CLOCK_MONOTONIC.
  void add(std::int64_t time, std::uint64_t count) { samples_.push_back({time, count}); }
  /// No earlier time will be asked for.
  void forget_before(std::int64_t time);
  /// It stands still before the first sample and behind the last. Nothing if there is none.
  std::optional<std::uint64_t> at(std::int64_t time);

 private:
  struct Sample {
    std::int64_t time;
    std::uint64_t count;
  };

  std::deque<Sample> samples_;
};

}  // namespace drover
