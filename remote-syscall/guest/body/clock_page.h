// The time of a replay, for a program that reads its clocks too often to ask its supervisor.
// clock_page.S reads it in place of the vDSO's functions.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <ctime>

#include "common/process/injection/scratch.h"

namespace drover {

/// What is to be added to CLOCK_MONOTONIC to have each clock, in nanoseconds.
using ClockDistances = std::array<std::int64_t, CLOCK_TAI + 1>;

struct ClockPage {
  /// Each reading is a microsecond later than the last, up to so much more than `now_ns`: a program
  /// may divide by the time that something has taken.
  static constexpr std::int64_t kLeadNs = 200'000;

  static ForeignAddress in(const Scratch& scratch) { return scratch.range().start + kPageSize; }

  std::int64_t now_ns = 0;   ///< CLOCK_MONOTONIC; while it is 0, the supervisor is asked
  std::int64_t last_ns = 0;  ///< the body's own
  ClockDistances distances{};
};

/// The page's address and the stubs of VdsoHooks are to follow it.
extern "C" const std::array<std::byte, 256> kClockPageCode;
/// In it, the functions begin so many bytes apart.
inline constexpr std::size_t kClockPageFunctionBytes = 60;
inline constexpr std::size_t kClockPageCommonPart = 160;

}  // namespace drover
