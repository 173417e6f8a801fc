// The deputy's part of a hop: the image goes from one guest to another, and home decides. This is
// its side of the target; the source is the guest that it serves.
#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>

#include "common/net/secure_channel.h"
#include "migrate/image/image.h"
#include "migrate/move_trace.h"
#include "migrate/order.pb.h"

namespace drover {

class Hop {
 public:
  using Clock = std::chrono::steady_clock;

  /// `job` outlives this.
  Hop(order::Hop order, std::string_view job) : order_(std::move(order)), job_(job) {}

  /// Tells the guest behind `target`, which has said hello, where its image comes from.
  Status open(SecureChannel target, std::uint32_t protocol_of_source);
  /// What the source is to be told.
  const HopOrder& for_source() const { return for_source_; }
  /// Whether the source can send something while the body runs.
  bool can_prepare() const;
  /// The source has been told to stop its body.
  void begin_pause();

  /// Takes a frame of the target's, if one is there: whether one was. An error is why the target
  /// will not have the process.
  Result<bool> hear_target();
  /// The image may have left it before, unless it has answered: the target knows.
  void lose_source(const Error& why, bool answer_due);
  bool has_lost_source() const { return source_lost_.has_value(); }
  /// In the pause: whether it can be committed. An error if it has taken too long.
  Result<bool> is_ready(bool answer_due) const;
  Clock::time_point deadline() const { return deadline_; }

  const order::Hop& order() const { return order_; }
  MoveTrace trace() const { return {job_, order_.epoch()}; }
  Clock::time_point paused_at() const { return paused_at_; }
  /// Nothing before `open`.
  std::optional<SecureChannel>& target() { return target_; }

 private:
  order::Hop order_;
  std::string_view job_;
  std::optional<SecureChannel> target_;
  HopOrder for_source_;
  Clock::time_point paused_at_;
  Clock::time_point deadline_ = Clock::time_point::max();
  std::optional<Error> source_lost_;
  bool ready_ = false;
};

}  // namespace drover
