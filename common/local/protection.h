// Whether a job's processes are to survive the loss of their node (mosrun --protect), and how the
// history says what has become of them.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/result.h"

namespace drover {

/// The numbers are in job records.
enum class ProtectMode : std::uint8_t {
  kOn,  ///< where that is possible
  kOff,
  kRequire,  ///< a process that cannot be protected runs at home
};

inline std::string_view protect_mode_name(ProtectMode mode) {
  return mode == ProtectMode::kOff ? "off" : mode == ProtectMode::kRequire ? "require" : "on";
}

/// The mode of that name.
inline Result<ProtectMode> protect_mode_named(std::string_view name) {
  for (const ProtectMode mode : {ProtectMode::kOn, ProtectMode::kOff, ProtectMode::kRequire})
    if (name == protect_mode_name(mode)) return mode;
  return invalid_input("must be on, off or require, not " + std::string(name));
}

/// Values of Move.reason (local.proto). A loss is stored as a move home that has failed.
inline constexpr char kReasonOfRecovery[] = "recovery";
inline constexpr char kReasonOfLoss[] = "loss";

}  // namespace drover
