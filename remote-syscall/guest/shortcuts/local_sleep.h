// A short sleep that the body's own kernel executes: nanosleep(2), clock_nanosleep(2), and
// select(2) and poll(2) without descriptors or a signal mask.
//
// Signals and stops meet it there as they would at home. But what is left of it is known only to
// that kernel (restart_syscall(2)), so the supervisor notes its start and length for a move.
#pragma once

#include <linux/seccomp.h>

#include <chrono>
#include <optional>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// A struct timespec of the program's; nothing if it is unreadable or invalid.
std::optional<std::chrono::nanoseconds> read_timespec(const Body& body, std::uint64_t address);
/// How long a sleep, poll(2) or select(2) takes at most, from now on.
std::optional<std::chrono::nanoseconds> length_of_wait(const Body& body, int number,
                                                       const CallArguments& a);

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
  void show_as_unmade(Registers& registers) const {
    registers.rip = call_.instruction_pointer;
    registers.orig_rax = static_cast<std::uint64_t>(call_.nr);
    registers.rax = static_cast<std::uint64_t>(kErestartnointr);
  }
  Clock::time_point began() const { return began_; }
  std::chrono::nanoseconds length() const { return length_; }

 private:
  LocalSleep(const seccomp_data& call, std::chrono::nanoseconds length)
      : call_(call), length_(length) {}

  seccomp_data call_;
  std::chrono::nanoseconds length_;
  Clock::time_point began_ = Clock::now();
};

}  // namespace drover
