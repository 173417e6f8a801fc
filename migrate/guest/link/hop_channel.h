// The channel between the two guests of a hop. Their migrateds make the connection; home has told
// both guests its key, and what is spoken on it.
#pragma once

#include <chrono>
#include <optional>
#include <vector>

#include "common/net/secure_channel.h"
#include "migrate/control_line.h"
#include "migrate/image/page_stream.h"
#include "migrate/order.pb.h"

namespace drover {

/// The next order of migrated's, and the descriptors that came with it.
Result<order::GuestOrder> next_order(ControlLine& control, std::vector<OwnedFd>& fds,
                                     std::chrono::milliseconds timeout);

/// The source's end.
class HopDialler {
 public:
  /// `control` outlives the dialler.
  static Result<HopDialler> begin(ControlLine& control, const HopOrder& hop);
  /// Nothing if migrated has not connected within `timeout`.
  Result<std::optional<SecureChannel>> poll(std::chrono::milliseconds timeout);

 private:
  HopDialler(ControlLine& control, HopOrder hop) : control_(&control), hop_(std::move(hop)) {}

  ControlLine* control_;
  HopOrder hop_;
  order::GuestEvent request_;
  std::chrono::steady_clock::time_point asked_at_ = std::chrono::steady_clock::now();
};

/// In the same way, to a node that lends contents.
Result<SecureChannel> dial_lender(ControlLine& control, const HopOrder& lender,
                                  std::chrono::milliseconds patience);

/// The target's end. `meanwhile` is called every second.
Result<SecureChannel> accept_source(ControlLine& control, const HopOrder& hop,
                                    const SignOfLife& meanwhile);

}  // namespace drover
