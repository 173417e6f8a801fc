// Threads that nobody joins, one for each task.
#pragma once

#include <condition_variable>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

namespace drover::tasks {

class DetachedThreads {
 public:
  /// False if the system has no thread to spare.
  template <class Work>
  bool start(Work work) {
    count(1);
    try {
      std::thread([this, work = std::move(work)]() mutable {
        Work(std::move(work))();
        count(-1);
      }).detach();
      return true;
    } catch (const std::system_error&) {
      count(-1);
      return false;
    }
  }

  void wait_for_all() {
    std::unique_lock lock(mutex_);
    ended_.wait(lock, [this] { return running_ == 0; });
  }

 private:
  void count(int change) {
    const std::lock_guard lock(mutex_);
    running_ += change;
    if (running_ == 0) ended_.notify_all();
  }

  std::mutex mutex_;
  std::condition_variable ended_;
  int running_ = 0;
};

}  // namespace drover::tasks
