// The time by which a deputy and a guest wait for each other. A test derives one in which a lease
// passes at once. Waits for P or the body are not timed by it: they take as long as the kernel
// does.
#pragma once

#include <poll.h>

#include <algorithm>
#include <chrono>
#include <span>

#include "common/net/silence.h"

namespace drover {

class LinkClock {
 public:
  using Time = std::chrono::steady_clock::time_point;
  using Millis = std::chrono::milliseconds;

  virtual ~LinkClock() = default;
  virtual Time now() const { return std::chrono::steady_clock::now(); }
  virtual int poll(std::span<pollfd> fds, std::chrono::nanoseconds longest) {
    const timespec pause{longest.count() / std::nano::den, longest.count() % std::nano::den};
    return ::ppoll(fds.data(), fds.size(), &pause, nullptr);
  }
  virtual Millis unacknowledged_for(int socket) const { return since_acknowledged(socket); }

  Millis until(Time time) const { return std::max(std::chrono::ceil<Millis>(time - now()), {}); }
};

}  // namespace drover
