// Stops a thread of a body, and lets it run.
#pragma once

#include <chrono>
#include <cstdint>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/signals/signal_queue.h"
#include "remote-syscall/guest/stops/call_notification.h"
#include "remote-syscall/guest/stops/call_restart.h"
#include "remote-syscall/guest/stops/stop_handler.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"

namespace drover {

/// It is no error if the thread ends while it is being stopped: callers look at RunState::gone.
class ThreadControl {
 public:
  /// All outlive this.
  ThreadControl(const Body& body, const BodyThread& thread, RunState& state, ThreadChannel& home,
                CallNotification& notification, SignalQueue& signals, CallRestart& restart,
                StopHandler& stops)
      : body_(body),
        thread_(thread),
        state_(state),
        home_(home),
        notification_(notification),
        signals_(signals),
        restart_(restart),
        stops_(stops) {}

  /// Lets the frozen thread run.
  Status run();
  /// Handles a stop that it has come to, if there is one.
  Status look();

  /// It is about to be frozen: if it waits for home's leave to go on, it gets no further than that.
  Status interrupt_mask_change();
  /// Tells it to stop; to be followed by `freeze`. It may not be waiting for home.
  Status begin_to_stop();
  /// Whether the thread can execute the program's instructions now.
  bool may_run() const { return state_.is(RunState::kRunning) && !state_.gone() && !interrupted_; }
  /// Stops it where its state can be taken. It may not be waiting for home. `call_sent`: when its
  /// last call was sent there.
  Status freeze(std::chrono::steady_clock::time_point call_sent);
  /// Stops it where it is, to go on there: unless it runs no further anyway.
  Status group_stop();

  /// Makes sure that the thread gets the answer to its call, whatever wakes it meanwhile: in a
  /// freezable body it waits in a stop from now on (call_notification.h).
  Status hold_in_call();
  /// Has it execute the change of its mask in which it is held, and run on. Signals that have
  /// arrived, and a stop that it was asked for, come before the call returns.
  Status finish_mask_change();
  /// Ends the call that it is in with `result`, and freezes it before it returns from there.
  Status stop_in_call(std::int64_t result);
  /// Freezes it before the call that it is in, which starts anew at home, and asks for a
  /// homecoming. `call` is the call's number.
  Status need_home(int call);

 private:
  Result<Stop> execute_held_call();
  Status stop_now();
  Status wait_frozen();
  Status wait_for_freeze();

  const Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  CallNotification& notification_;
  SignalQueue& signals_;
  CallRestart& restart_;
  StopHandler& stops_;
  bool interrupted_ = false;  // by PTRACE_INTERRUPT, and has not stopped yet
};

}  // namespace drover
