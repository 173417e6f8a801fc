// What becomes of a job when its node falls silent (mosrun --on-loss).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/result.h"

namespace drover {

enum class OnLoss : std::uint8_t {
  kHold,     ///< it goes on when the node is heard again, and ends after hold-seconds
  kKill,     ///< it ends as soon as that is noticed
  kRestart,  ///< like kHold, but then all of the job is ended, and mosrun restarts it from a
             ///< checkpoint
  kWait,     ///< like kHold, for as long as a node keeps a body
};

inline std::string_view on_loss_name(OnLoss choice) {
  if (choice == OnLoss::kWait) return "wait";
  return choice == OnLoss::kKill ? "kill" : choice == OnLoss::kRestart ? "restart" : "hold";
}

/// The choice of that name.
inline Result<OnLoss> on_loss_named(std::string_view name) {
  for (const OnLoss choice : {OnLoss::kHold, OnLoss::kKill, OnLoss::kRestart, OnLoss::kWait})
    if (name == on_loss_name(choice)) return choice;
  return invalid_input("must be hold, wait, kill or restart, not " + std::string(name));
}

}  // namespace drover
