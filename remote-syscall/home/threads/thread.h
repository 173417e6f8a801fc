// One thread of P as the home side of a process that is away serves it: owns the parts that do,
// ends it, and lends it to the timers when it is idle. Each part uses only those above it:
//
//   HomeParking       when the stopped thread waits for signals again
//   HomeCall          the call under way, and its reply
//   HomeSignals       signals taken from P, told and untold
//   RequeuedSignals   signals that are to be pending in P again
//   HollowMonitor     what happens to the thread: the end of a call, what a signal does
//   HomeSignalMirror  the mask and the actions that the body's thread sets
//   HomeDispatcher    who executes what the body's thread sends
#pragma once

#include <csignal>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/result.h"
#include "remote-syscall/home/calls/call.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/parking.h"
#include "remote-syscall/home/process/process.h"
#include "remote-syscall/home/signals/monitor.h"
#include "remote-syscall/home/signals/requeued_signals.h"
#include "remote-syscall/home/signals/signal_mirror.h"
#include "remote-syscall/home/signals/signals.h"
#include "remote-syscall/home/threads/dispatcher.h"

namespace drover {

class HomeThread {
 public:
  /// Both outlive this.
  HomeThread(HollowThread& thread, HomeProcess& process);
  // Its parts hold each other's addresses.
  HomeThread(const HomeThread&) = delete;
  HomeThread& operator=(const HomeThread&) = delete;

  HollowThread& hollow() { return *thread_; }
  pid_t tid() const { return thread_->tid(); }
  pid_t inner_tid() const { return thread_->inner_tid(); }
  HomeDispatcher& dispatcher() { return dispatcher_; }
  HomeSignalMirror& mirror() { return mirror_; }
  HomeSignals& signals() { return signals_; }
  const HomeSignals& signals() const { return signals_; }
  HomeParking& parking() { return parking_; }
  const HomeParking& parking() const { return parking_; }

  /// Takes up what has happened to it.
  Status look() { return monitor_.look(); }

  /// Signals that the body could not take any more: they are pending again, and P is asked anew.
  /// Those for the process may be given only to the leading thread.
  Status take_back(const std::vector<siginfo_t>& infos);
  /// And they are not pending yet.
  bool gives_back() const { return requeued_.has_given_back(); }
  /// Signals that found no room in P's queue.
  const std::vector<siginfo_t>& without_room() const { return requeued_.without_room(); }

  /// The program ends, by this thread's call.
  Status exit_process(int status);
  /// This thread does, alone.
  Status exit();

  /// Whether it is in a call that tells of CPU time.
  bool asks_for_cpu_time() const;
  /// The descriptor whose offset its call keeps from all others, if it is in such a one.
  std::optional<int> uses_position_of() const;
  bool may_be_filling_pipe() const {
    return call_.active() && may_fill_pipe(call_.request().number, call_.request().arguments);
  }
  /// Whether it is in no call of the program's.
  bool idle() const;
  /// Stops it, when idle. False: it is not at our disposal after all.
  Result<bool> stop_for_us();
  /// Has it make a call of ours, because a timer expires, when idle (HollowThread::call). Nothing:
  /// it was not made.
  Result<std::optional<std::int64_t>> make_own_call(CallRequest& request);
  /// Tells it to stop in the call that it is in, which goes on afterwards; does not wait for it.
  Status disturb() { return call_.disturb(); }
  /// It was told to stop, and does so only when the move has been given up.
  void is_to_stop_late() { call_.note_disturbance(); }

  /// The channel leads to another body now.
  void begin_anew();
  /// The body is lost: stops, and forgets the call that it is in. Signals that this takes from it
  /// are untold.
  Status break_off();

 private:
  HollowThread* thread_;
  HomeProcess* process_;
  HomeParking parking_;
  HomeCall call_;
  HomeSignals signals_;
  RequeuedSignals requeued_;
  HollowMonitor monitor_;
  HomeSignalMirror mirror_;
  HomeDispatcher dispatcher_;
};

}  // namespace drover
