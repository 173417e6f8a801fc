#include "common/net/pacer.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "common/net/silence.h"

namespace drover {
namespace {

constexpr std::uint64_t kLeastWindow = 128 << 10;
/// What the sender may be late by without leaving the link idle; others wait about as long. It is
/// twice what the sender has lately been kept from its CPU, as by a quota or a hypervisor.
constexpr std::chrono::milliseconds kLeastLateness{2}, kMostLateness{40};
constexpr std::chrono::milliseconds kLeastMeasurement{10};
constexpr std::chrono::milliseconds kLongestWait{20};

}  // namespace

bool Pacer::has_room() {
  const auto now = Clock::now();
  longest_gap_ = std::max(longest_gap_, now - std::exchange(asked_, now));
  const std::uint64_t on_its_way = unacknowledged_bytes(channel_->poll_fd());
  measure(channel_->bytes_sent() - std::min(channel_->bytes_sent(), on_its_way));
  // What is gathered for the next send leaves only with it.
  return on_its_way + channel_->unsent() < window_ + kLeastWindow && on_its_way < window_;
}

void Pacer::await_room() {
  for (const auto deadline = Clock::now() + kLongestWait; !has_room() && Clock::now() < deadline;)
    std::this_thread::sleep_for(kPause);
}

bool Pacer::is_behind() const {
  return unacknowledged_bytes(channel_->poll_fd()) >= std::max(kLeastWindow, window_ / 2);
}

bool Pacer::is_drained() const {
  return unacknowledged_bytes(channel_->poll_fd()) + channel_->unsent() < kLeastWindow / 2;
}

// With room for two round trips, a window that limits the rate doubles.
void Pacer::measure(std::uint64_t acknowledged) {
  using Seconds = std::chrono::duration<double>;
  const auto now = Clock::now();
  if (now - measured_ < kLeastMeasurement) return;
  const auto round_trip = least_round_trip(channel_->poll_fd());
  if (now - measured_ < 2 * round_trip) return;
  // A single gap may be the sender's other work.
  const auto gap = std::min(longest_gap_, gap_before_);
  gap_before_ = std::exchange(longest_gap_, {});
  const auto lateness = std::clamp<Clock::duration>(2 * gap, kLeastLateness, kMostLateness);
  if (measured_ != Clock::time_point()) {
    const double share = Seconds(2 * round_trip + lateness) / Seconds(now - measured_);
    const auto arrived = static_cast<double>(acknowledged - std::min(acknowledged, acknowledged_));
    bytes_per_second_ = (bytes_per_second_ + arrived / Seconds(now - measured_).count()) / 2;
    window_ = std::max(window_ / 2, kLeastWindow + static_cast<std::uint64_t>(arrived * share));
  }
  acknowledged_ = acknowledged;
  measured_ = now;
}

}  // namespace drover
