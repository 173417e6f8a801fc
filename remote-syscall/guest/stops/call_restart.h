// How a thread of a body goes on with a call that has been interrupted: the kernel's restart codes
// (ERESTARTSYS and its like), for calls that the body's kernel has not executed itself.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/shortcuts/local_sleep.h"
#include "remote-syscall/guest/signals/signal_queue.h"

namespace drover {

class CallRestart {
 public:
  /// Both outlive this.
  CallRestart(const Body& body, const BodyThread& thread) : body_(body), thread_(thread) {}

  /// From now on the thread is in a call that has come to `result`, and goes on with it if that is
  /// a restart code: not a new call, so a signal that comes before home executes it again ends it
  /// as that code says.
  void note(std::int64_t result);
  /// What a call gives that a signal meets before home executes it: a new one begins after it.
  std::int64_t if_signalled() const { return if_signalled_; }
  /// The next call is an interrupted one that goes on.
  bool is_restarted() const { return if_signalled_ != kErestartnointr; }
  /// It is a sleep whose rest waits in P.
  bool sleeps_at_home() const { return sleeps_at_home_; }
  /// The thread has made a new call, which may be a sleep for the body's kernel.
  void begin_call(const std::optional<LocalSleep>& sleep) { local_sleep_ = sleep; }

  // The following need the thread stopped. `sent` is when its last call was sent home.

  /// `note` for the call that the thread is stopped in, if any.
  Status note_stopped_call();
  /// A timed wait for a futex that an earlier stop has turned into restart_syscall(2) shows as what
  /// it is again: it would be taken for a sleep at home.
  Status recognize_futex_wait();
  /// A call that was stopped before we took it up has not started at home, whatever it is: a new
  /// one is started again and never seen to be interrupted.
  Status restart_unseen_call() const;
  /// Has the thread go on with the rest of its call (disturbed_call.h).
  Status continue_disturbed(std::chrono::steady_clock::time_point sent) const;
  /// Before a move: makes a call that restart_syscall(2) would go on with independent of what this
  /// node's kernel, or P's, remembers of it.
  Status prepare_for_move(SignalQueue& signals, std::chrono::steady_clock::time_point sent);

  /// The same for a copy of its registers, in a snapshot. A local sleep shows as not yet begun:
  /// gives its end, if there is one.
  std::optional<LocalSleep::Clock::time_point> show_for_snapshot(Registers& registers) const;

 private:
  bool is_in_local_sleep(const Registers& registers) const;
  Status leave_futex() const;
  Status leave_restart_block(SignalQueue& signals, std::chrono::steady_clock::time_point sent);

  const Body& body_;
  const BodyThread& thread_;
  std::int64_t if_signalled_ = kErestartnointr;
  bool sleeps_at_home_ = false;
  std::optional<LocalSleep> local_sleep_;  // its last call that we have seen, if that is one
  std::optional<Registers> futex_wait_;    // the last timed one that a stop has come upon
};

}  // namespace drover
