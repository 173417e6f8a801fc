// Hands values to a thread that waits in poll(2).
#pragma once

#include <sys/eventfd.h>

#include <mutex>
#include <utility>
#include <vector>

#include "common/owned_fd.h"

namespace drover::tasks {

template <class T>
class Mailbox {
 public:
  /// Readable while it is not empty. Negative if no descriptor could be had.
  int fd() const { return event_.get(); }

  void put(T value) {
    const std::lock_guard lock(mutex_);
    values_.push_back(std::move(value));
    ::eventfd_write(fd(), 1);
  }

  std::vector<T> take() {
    const std::lock_guard lock(mutex_);
    eventfd_t count = 0;
    if (!values_.empty()) ::eventfd_read(fd(), &count);
    return std::exchange(values_, {});
  }

 private:
  std::mutex mutex_;
  std::vector<T> values_;
  OwnedFd event_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
};

}  // namespace drover::tasks
