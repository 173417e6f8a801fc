// Takes up what happens to a thread of P: the end of its call, and its signals. These are told to
// the body's thread, or do at home what they do to a process that does not handle them.
#pragma once

#include "common/result.h"
#include "remote-syscall/home/calls/call.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/process.h"
#include "remote-syscall/home/signals/requeued_signals.h"
#include "remote-syscall/home/signals/signals.h"

namespace drover {

class HollowMonitor {
 public:
  /// All outlive this.
  HollowMonitor(HollowThread& thread, HomeProcess& process, HomeCall& call, HomeSignals& signals,
                RequeuedSignals& requeued)
      : thread_(&thread),
        process_(&process),
        call_(&call),
        signals_(&signals),
        requeued_(&requeued) {}

  /// Takes up what has happened since. Afterwards the call may have been replied to, signals may
  /// have been told, and the process may have an event or be ending.
  Status look();
  /// Stops the thread, and does the same.
  Status stop();
  /// Only if it is parked: a call that it is in is not disturbed.
  Status stop_if_parked() {
    return thread_->state() == HollowThread::State::kParked ? stop() : Status{};
  }
  /// Whether signals are to be pending in P that are not yet.
  bool keeps_signals() const {
    return requeued_->has_given_back() || !requeued_->without_room().empty();
  }

 private:
  Status handle_signal(const TakenSignal& signal);

  HollowThread* thread_;
  HomeProcess* process_;
  HomeCall* call_;
  HomeSignals* signals_;
  RequeuedSignals* requeued_;
};

}  // namespace drover
