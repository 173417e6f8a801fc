// A short sleep that the body's own kernel executes: nanosleep(2), clock_nanosleep(2), and
// select(2) and poll(2) without descriptors or a signal mask.
//
// Signals and stops meet it there as they would at home. But what is left of it is known only to
// that kernel (restart_syscall(2)), so the supervisor notes its start and length for a move.
#pragma once

#include <linux/seccomp.h>

#include <chrono>
#include <optional>

#include "remote-syscall/guest/body.h"

namespace drover {

class LocalSleep {
 public:
  using Clock = std::chrono::steady_clock;

  /// Home times sleeps from this length on: the clocks of two nodes drift apart, and a round trip
  /// matters little to them.
  static constexpr std::chrono::seconds kTooLong{1};

  /// The sleep that a call begins now; nothing if it is none, or one for home. So are those with
  /// invalid arguments, and those until a time of day, which nodes need not agree on.
  static std::optional<LocalSleep> of_call(const Body& body, const seccomp_data& call);

  /// Whether a stopped thread would go on with it by restart_syscall(2).
  bool is_resumed_by(const Registers& registers) const;
  /// Makes such a thread look as if a stop had interrupted the call itself just now.
  Status show_interrupted(const Body& body, const TracedThread& thread) const;
  void show_as_over(Registers& registers) const {
    registers.rip = call_.instruction_pointer;
    registers.orig_rax = static_cast<std::uint64_t>(-1);
    registers.rax = 0;
  }
  Clock::time_point began() const { return began_; }

 private:
  LocalSleep(const seccomp_data& call, std::chrono::nanoseconds length)
      : call_(call), length_(length) {}

  seccomp_data call_;
  std::chrono::nanoseconds length_;
  Clock::time_point began_ = Clock::now();
};

}  // namespace drover
