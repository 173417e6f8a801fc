// A process that cannot go on for lack of memory: it has to come home and does not fit there, or it
// grows on a node that is short and fits nowhere else. Its deputy keeps serving it, so that it can
// be killed, stopped and moved.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "migrate/move_reason.h"

namespace drover {

class MemoryWait {
 public:
  using Clock = std::chrono::steady_clock;
  /// A pause ends by itself, so that none outlasts the daemons that wanted it.
  static constexpr std::chrono::seconds kPauseLife{3};
  /// A shorter wait is not worth a line among the job's output.
  static constexpr std::chrono::seconds kUntoldWait{5};

  /// Its node asks for that, again and again.
  void pause();
  /// What the body is to be told now. A stop is repeated, for the end of any other stop ends it.
  enum class Step : std::uint8_t { kNone, kStop, kContinue };
  Step take_step();
  bool is_paused() const { return paused_until_.has_value(); }

  /// Why it is to come home once its guest is heard, and it fits.
  void postpone(MoveReason reason) { postponed_ = std::move(reason); }
  const std::optional<MoveReason>& postponed() const { return postponed_; }
  MoveReason take_postponed() { return *std::exchange(postponed_, std::nullopt); }

  /// Why it waits now; empty if it does not. True if it is time to tell its user, once in a wait.
  bool set_reason(std::string reason);
  const std::string& reason() const { return reason_; }

 private:
  std::optional<MoveReason> postponed_;
  std::optional<Clock::time_point> paused_until_;
  bool is_stop_due_ = false;
  std::string reason_;
  Clock::time_point since_;
  Clock::time_point last_waited_;
  bool told_ = false;
};

}  // namespace drover
