// When each thread has had its last entry in a journal that is recorded or replayed.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>

namespace drover {

class EntryTimes {
 public:
  void note(std::int32_t tid) {
    // Threads come and go. To forget one only makes its time longer.
    constexpr std::size_t kMostThreads = 4096;
    if (times_.size() == kMostThreads) times_.clear();
    times_[tid] = Clock::now();
  }

  /// Or since the journal's beginning.
  std::chrono::nanoseconds since_last(std::int32_t tid) const {
    const auto found = times_.find(tid);
    return Clock::now() - (found != times_.end() ? found->second : began_);
  }

 private:
  using Clock = std::chrono::steady_clock;

  Clock::time_point began_ = Clock::now();
  std::map<std::int32_t, Clock::time_point> times_;
};

}  // namespace drover
