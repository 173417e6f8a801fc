// Ends the forwarded calls of a thread that a signal, a stop or a move has cut short at home.
#pragma once

#include <cstdint>

#include "remote-syscall/guest/calls/outgoing_call.h"
#include "remote-syscall/guest/signals/signal_queue.h"
#include "remote-syscall/guest/stops/call_notification.h"
#include "remote-syscall/guest/stops/call_restart.h"
#include "remote-syscall/guest/stops/stop_handler.h"
#include "remote-syscall/guest/stops/thread_control.h"
#include "remote-syscall/guest/threads/run_state.h"

namespace drover {

/// `result` is always what the call has come to at home: a restart code, EINTR, or a partial count.
class CallInterruption {
 public:
  /// All outlive this.
  CallInterruption(const RunState& state, CallNotification& notification, SignalQueue& signals,
                   CallRestart& restart, StopHandler& stops, ThreadControl& control,
                   const OutgoingCall& call)
      : state_(state),
        notification_(notification),
        signals_(signals),
        restart_(restart),
        stops_(stops),
        control_(control),
        call_(call) {}

  /// Whether signals have come during a call that home reports as done, and may have ended it.
  /// Whether it keeps that result depends on whether the program gets them now.
  bool may_be_by_signals(std::int64_t result) const;
  /// Signals of the program's came during the call: it ends or restarts as their handlers say.
  Status end_by_signals(std::int64_t result);
  /// Freezes the thread at the end of its call, which it goes on with when it runs again.
  Status hold(std::int64_t result);
  /// The thread goes on with its call at once.
  Status resume(std::int64_t result);

 private:
  Status deliver_under_wait_mask(const siginfo_t& info, std::int64_t result);

  const RunState& state_;
  CallNotification& notification_;
  SignalQueue& signals_;
  CallRestart& restart_;
  StopHandler& stops_;
  ThreadControl& control_;
  const OutgoingCall& call_;
};

}  // namespace drover
