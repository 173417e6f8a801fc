// The times of the week at which a node takes guests (guest-hours in drover.conf(5)).
#pragma once

#include <bitset>
#include <ctime>
#include <string_view>

#include "common/result.h"

namespace drover {

class GuestHours {
 public:
  /// A list such as "18:00-08:00, Sat-Sun" or "Mon-Fri 20-6". An empty one means always.
  static Result<GuestHours> parse(std::string_view text);

  /// `time` is local.
  bool includes(const std::tm& time) const;

 private:
  static constexpr int kMinutesOfDay = 24 * 60, kMinutesOfWeek = 7 * kMinutesOfDay;

  bool add(std::string_view entry);

  std::bitset<kMinutesOfWeek> closed_;  // from Sunday on, as tm_wday counts
};

}  // namespace drover
