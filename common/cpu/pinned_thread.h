// Keeps the calling thread on one CPU for a while.
#pragma once

#include <sched.h>

namespace drover {

class PinnedThread {
 public:
  /// Does nothing if the thread may not run there.
  explicit PinnedThread(int cpu) {
    cpu_set_t one;
    CPU_ZERO(&one);
    if (cpu >= 0 && cpu < CPU_SETSIZE) CPU_SET(cpu, &one);
    is_pinned_ = ::sched_getaffinity(0, sizeof before_, &before_) == 0 &&
                 ::sched_setaffinity(0, sizeof one, &one) == 0;
  }
  PinnedThread(const PinnedThread&) = delete;
  PinnedThread& operator=(const PinnedThread&) = delete;
  ~PinnedThread() {
    if (is_pinned_) ::sched_setaffinity(0, sizeof before_, &before_);
  }

 private:
  cpu_set_t before_{};
  bool is_pinned_ = false;
};

}  // namespace drover
