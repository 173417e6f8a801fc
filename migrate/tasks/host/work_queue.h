// A thread that works through what others hand to it, in order.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <system_error>
#include <thread>

namespace drover::tasks {

class WorkQueue {
 public:
  using Work = std::function<void()>;

  /// `most_weight`: of all that waits.
  explicit WorkQueue(std::size_t most_weight) : room_(most_weight) {}

  /// False if there is no room, or no thread to be had.
  bool add(Work work, std::size_t weight = 1) {
    const std::lock_guard lock(mutex_);
    if (weight > room_ || !start()) return false;
    room_ -= weight;
    waiting_.emplace_back(std::move(work), weight);
    has_work_.notify_one();
    return true;
  }

 private:
  bool start() {
    try {
      if (!thread_.joinable()) thread_ = std::jthread([this](const auto& stop) { run(stop); });
      return true;
    } catch (const std::system_error&) {
      return false;
    }
  }

  void run(const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    while (has_work_.wait(lock, stop, [this] { return !waiting_.empty(); })) {
      const auto [work, weight] = std::move(waiting_.front());
      waiting_.pop_front();
      lock.unlock();
      work();
      lock.lock();
      room_ += weight;
    }
  }

  std::mutex mutex_;  // for the rest
  std::condition_variable_any has_work_;
  std::deque<std::pair<Work, std::size_t>> waiting_;
  std::size_t room_;
  std::jthread thread_;  // the last, so that it has done all before the others go
};

}  // namespace drover::tasks
