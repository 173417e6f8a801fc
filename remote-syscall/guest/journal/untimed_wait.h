// A sleep, or a timed wait for a futex, that ends when the replay says so and not by the node's
// clock. The thread waits in its kernel without a timeout, so wake-ups and signals reach it as
// ever. It stops at the end of that call (ptrace(2), "Syscall-stops"), and gets its own call back.
#pragma once

#include <chrono>
#include <functional>
#include <optional>

#include "remote-syscall/guest/body/body.h"

namespace drover {

class UntimedWait {
 public:
  /// What the program sees if nothing but the supervisor ends the wait.
  enum class End : std::uint8_t {
    kRestart,  ///< nothing: the call is made again
    kTimeout,
    kWakeUp,  ///< a spurious one, as futex(2) allows
  };
  using TimeLeft = std::function<std::chrono::nanoseconds()>;

  /// Both outlive this.
  UntimedWait(const Body& body, const BodyThread& thread) : body_(body), thread_(thread) {}

  bool is_under_way() const { return call_.has_value(); }
  /// The thread is stopped, and about to make its call again. It runs on, unless another stop comes
  /// first, which is returned. `left` is asked when a signal ends a sleep.
  Result<std::optional<Stop>> begin(TimeLeft left);
  /// Asks for the stop at its end.
  Status interrupt(End end);
  /// In that stop. `has_signal`: one is about to be delivered.
  Status finish(bool has_signal);

 private:
  void tell_time_left(const Registers& call, bool is_over) const;

  const Body& body_;
  const BodyThread& thread_;
  std::optional<Registers> call_;
  TimeLeft left_;
  End end_ = End::kRestart;
};

}  // namespace drover
