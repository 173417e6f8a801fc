// When the next command of a job may start at home, where as many of them run already as home has
// room for. Those may be asleep, or depend on the one that waits.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <vector>

namespace drover::tasks {

class HomeTurns {
 public:
  using Clock = std::chrono::steady_clock;
  /// Between two looks at a job's commands. One that has started since is taken to be busy.
  static constexpr std::chrono::milliseconds kLookPeriod{20};
  /// When none of a job's commands has ended or slept for so long, it gets one more place, and
  /// keeps that while it uses it for brief commands. Each time the wait doubles.
  static constexpr std::chrono::seconds kShortestWait{1}, kLongestWait{10};

  /// Whether fewer than `width` of the job's commands at home are busy. `commands` gives the
  /// processes that they began as. Any thread may call it, without a lock.
  bool take(const std::string& job, int width, const std::function<std::vector<pid_t>()>& commands);

 private:
  struct Job {
    Clock::time_point looked;
    Clock::time_point waits_since;
    int busy = 0;
    int places = 0;  // if it has more than its width
    std::chrono::seconds patience = kShortestWait;
  };

  std::mutex mutex_;
  std::map<std::string, Job> jobs_;
};

}  // namespace drover::tasks
