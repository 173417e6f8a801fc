// Keeps a bulk transfer from filling the queues of its link, where the calls of all jobs would wait
// behind it. TCP by itself sends until a queue overflows.
#pragma once

#include <chrono>
#include <cstdint>

#include "common/net/secure_channel.h"

namespace drover {

class Pacer {
 public:
  /// How long to wait before asking again.
  static constexpr std::chrono::microseconds kPause{250};

  /// `channel` outlives this.
  explicit Pacer(const SecureChannel& channel) : channel_(&channel) {}

  /// Whether less is on its way than keeps the link busy.
  bool has_room();
  /// Waits a moment for that; a peer that is silent is for the channel to notice.
  void await_room();
  /// Whether the link has enough to do for the time that it takes to compress a piece.
  bool is_behind() const;
  /// Whether next to nothing is on its way: the last segment may be acknowledged late.
  bool is_drained() const;
  /// What has arrived lately, as of the last `has_room`.
  double bytes_per_second() const { return bytes_per_second_; }

 private:
  using Clock = std::chrono::steady_clock;
  void measure(std::uint64_t acknowledged);

  const SecureChannel* channel_;
  std::uint64_t window_ = 384 << 10;
  std::uint64_t acknowledged_ = 0;
  double bytes_per_second_ = 0;
  Clock::time_point measured_;
  Clock::time_point asked_ = Clock::now();
  Clock::duration longest_gap_{}, gap_before_{};  // between two calls, in the last measurements
};

}  // namespace drover
