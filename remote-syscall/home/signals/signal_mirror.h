// Gives a thread of P the signal mask and the actions that its body's thread sets, and has that
// told of the pending signals that are unblocked.
#pragma once

#include <chrono>
#include <csignal>
#include <optional>
#include <vector>

#include "common/result.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/parking.h"
#include "remote-syscall/home/process/process.h"
#include "remote-syscall/home/signals/monitor.h"
#include "remote-syscall/home/signals/requeued_signals.h"
#include "remote-syscall/home/signals/signals.h"

namespace drover {

class HomeSignalMirror {
 public:
  /// All outlive this.
  HomeSignalMirror(HollowThread& thread, HomeProcess& process, HomeParking& parking,
                   HomeSignals& signals, RequeuedSignals& requeued, HollowMonitor& monitor)
      : thread_(&thread),
        process_(&process),
        parking_(&parking),
        signals_(&signals),
        requeued_(&requeued),
        monitor_(&monitor) {}

  /// The program has changed its action for a signal.
  Status on_action(const ActionMessage& message);
  /// Of the signals that were told, those that are void by this change of the mask, oldest first.
  /// Nothing more is told before that change has taken effect.
  Result<std::vector<siginfo_t>> void_signals(const MaskMessage& message);
  /// Has the change take effect, when those have been given back. If the body's thread wants an
  /// answer, it gets that after the signals that it has unblocked.
  Status on_mask(const MaskMessage& message);
  /// The body's thread waits for the answer to a change of its mask: it gets that now, if nothing
  /// keeps it from that.
  Status end_unblocking();
  /// The process's stop is over: what waited for that is told, before the body runs again.
  Status continue_after_stop();

 private:
  bool is_known(const ActionMessage& message) const;
  bool is_known(const MaskMessage& message) const;
  Status tell_unblocked(SignalMask mask);
  void notice_starvation();
  Status tell_pending(SignalMask mask);
  Status take_pending(SignalMask mask);

  HollowThread* thread_;
  HomeProcess* process_;
  HomeParking* parking_;
  HomeSignals* signals_;
  RequeuedSignals* requeued_;
  HollowMonitor* monitor_;
  std::optional<std::chrono::steady_clock::time_point> starves_since_;
  std::chrono::steady_clock::time_point unblocked_at_;
};

}  // namespace drover
