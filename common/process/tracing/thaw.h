// A tracee in a frozen control group does not come to its next stop before it is thawed, and that
// may take days. Whoever waits for it with a time limit does not count that time.
#pragma once

#include <chrono>
#include <functional>
#include <utility>

#include "common/result.h"

namespace drover {

/// While it lives, it says how the thread that has made it waits for the thaw of its tracees.
class ThawWaiter {
 public:
  /// `wait` returns as soon as they are not frozen, or with an error that ends the wait for them.
  explicit ThawWaiter(std::function<Status()> wait) : wait_(std::move(wait)) { of_thread() = this; }
  ThawWaiter(const ThawWaiter&) = delete;
  ThawWaiter& operator=(const ThawWaiter&) = delete;
  ~ThawWaiter() { of_thread() = nullptr; }

  /// Waits, if the calling thread has a ThawWaiter. The value is how long that took.
  static Result<std::chrono::steady_clock::duration> wait() {
    if (of_thread() == nullptr) return std::chrono::steady_clock::duration{};
    const auto began = std::chrono::steady_clock::now();
    DROVER_CHECK(of_thread()->wait_());
    return std::chrono::steady_clock::now() - began;
  }

 private:
  static ThawWaiter*& of_thread() {
    thread_local ThawWaiter* waiter = nullptr;
    return waiter;
  }

  std::function<Status()> wait_;
};

}  // namespace drover
