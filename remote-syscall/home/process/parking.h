// When a stopped thread of P is parked: set to wait for signals again (HollowThread::park).
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "common/result.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/process.h"

namespace drover {

class HomeParking {
 public:
  /// Both outlive this.
  HomeParking(HollowThread& thread, const HomeProcess& process)
      : thread_(&thread), process_(&process) {}

  /// Parks it if it is stopped and has been for long enough: until then another call may follow.
  /// In a stop of the process at once: it is to take part.
  Status park_if_due(bool in_group_stop);
  /// How long it may stay stopped; nothing if it is not.
  std::optional<std::chrono::nanoseconds> time_until_park() const;

  /// The body's thread is in a call that was disturbed, and goes on with it.
  void await_call();
  /// Whether it is about to go on with such a call.
  bool awaits_call() const { return awaits_call_; }
  /// It is not. When it is parked stays as it is.
  void stop_awaiting_call() { awaits_call_ = false; }

  /// It stays stopped for the short time in which another call may follow.
  void delay();
  /// The body's thread has done something else than to go on with a call.
  void note_activity() {
    stop_awaiting_call();
    delay();
  }
  /// A call is being answered: it stays stopped for the next one, or for the same that goes on.
  void note_reply();

 private:
  // After a call P stays stopped, and notices no signal, in case another one comes: to set it
  // waiting and stop it again costs as much as a call. Several round trips of an office network.
  static constexpr std::chrono::milliseconds kParkDelay{3};
  // For a program that computes a little between its calls, or is on a slower network.
  static constexpr std::chrono::milliseconds kLongParkDelay{15};
  // After so many replies in a row that nothing has followed within that time, it gets the short
  // delay; and then none, which saves the deputy a wakeup.
  static constexpr int kLoneRepliesForShortDelay = 2, kLoneRepliesForNoDelay = 4;
  // For so long after a signal the next one is not kept waiting by that.
  static constexpr std::chrono::seconds kSignalsExpected{1};
  // A call that goes on comes at once, unless a signal is handled before it.
  static constexpr std::chrono::milliseconds kContinuedCallDelay{1000};

  void put_off_park(std::chrono::steady_clock::time_point now);
  bool can_be_parked() const;
  std::chrono::milliseconds patience(std::chrono::steady_clock::time_point now) const;

  HollowThread* thread_;
  const HomeProcess* process_;
  bool awaits_call_ = false;
  int lone_replies_ = kLoneRepliesForShortDelay;
  std::chrono::steady_clock::time_point replied_at_;
  std::chrono::steady_clock::time_point park_at_;
  std::uint64_t runs_seen_ = 0;
  std::chrono::steady_clock::time_point last_run_seen_at_;
};

}  // namespace drover
