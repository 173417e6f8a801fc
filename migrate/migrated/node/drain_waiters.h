// Waiting until all that is to leave has left.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/event_loop.h"
#include "common/local/server.h"

namespace drover {

/// Guests that are to leave, or jobs that are to come home.
struct Remaining {
  std::vector<std::string> words;  ///< what is still there, and why, a few words each
  bool moving = false;             ///< some of it is on its way
  std::uint64_t bytes = 0;         ///< of its memory
};

/// Answers those who have asked for such a departure: when all have left or, with what is still
/// there, when that takes too long. It is others who have them leave, and go on with it.
class DrainWaiters {
 public:
  DrainWaiters(EventLoop& loop, std::function<Remaining()> remaining)
      : loop_(loop), remaining_(std::move(remaining)) {}

  void await(LocalServer::Answer answer);
  /// They need not leave any more: who waits is told why.
  void call_off(const std::string& why);

  /// So long it is waited at most, and so long if nothing leaves.
  static constexpr std::chrono::seconds patience_for(std::uint64_t bytes, std::size_t processes) {
    constexpr std::uint64_t kLeastSeconds = 60, kSlowLinkBytesPerSecond = 10'000'000;
    return std::chrono::seconds(kLeastSeconds + processes + bytes / kSlowLinkBytesPerSecond);
  }
  static constexpr std::chrono::seconds kStandstill{10};

 private:
  struct Waiting {
    LocalServer::Answer answer;
    EventLoop::Clock::time_point deadline;
  };
  void look();
  void answer_if(const std::function<bool(const Waiting&)>& due,
                 const Result<LocalServer::Replies>& outcome);

  EventLoop& loop_;
  std::function<Remaining()> remaining_;
  std::vector<Waiting> waiting_;
  EventLoop::Hold look_again_;
  std::size_t seen_ = 0;  // how many were there when that last changed
  EventLoop::Clock::time_point changed_{};
};

}  // namespace drover
