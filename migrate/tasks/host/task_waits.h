// For how long a task has waited for the view or the link. Its own thread adds to that, and the
// link's thread tells home, since the other may be the one that waits.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "common/clock.h"

namespace drover::tasks {

class TaskWaits {
 public:
  void begin() { since_ns_ = now_ns(CLOCK_MONOTONIC); }
  void end() {
    if (const std::int64_t since = since_ns_.exchange(0); since != 0)
      ended_ns_ += now_ns(CLOCK_MONOTONIC) - since;
  }
  /// Includes a wait that lasts. One that is just ending may be left out, but is not counted twice.
  std::int64_t total_ns() const {
    const std::int64_t ended = ended_ns_, since = since_ns_;
    return ended + (since != 0 ? std::max<std::int64_t>(now_ns(CLOCK_MONOTONIC) - since, 0) : 0);
  }

 private:
  std::atomic<std::int64_t> ended_ns_ = 0;
  std::atomic<std::int64_t> since_ns_ = 0;  // 0 while it does not wait
};

}  // namespace drover::tasks
