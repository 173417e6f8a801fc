// What is done at the ptrace stops of a thread of a body: signals are delivered, faults and its end
// are reported home.
#pragma once

#include <csignal>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/cpu/cpu_faults.h"
#include "remote-syscall/guest/journal/untimed_wait.h"
#include "remote-syscall/guest/signals/signal_mirror.h"
#include "remote-syscall/guest/signals/signal_queue.h"
#include "remote-syscall/guest/stops/call_restart.h"
#include "remote-syscall/guest/stops/shared_memory_access.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"

namespace drover {

/// Whether somebody on the node who sends a body one of these signals wants to be rid of it. None
/// of them reaches the program, for which only its home exists.
bool asks_to_leave(SignalMask signals);

class StopHandler {
 public:
  /// All outlive this.
  StopHandler(Body& body, const BodyThread& thread, RunState& state, ThreadChannel& home,
              SignalMirror& mirror, SignalQueue& signals, CallRestart& restart,
              SharedMemoryAccess& access, UntimedWait& untimed)
      : body_(body),
        thread_(thread),
        state_(state),
        home_(home),
        mirror_(mirror),
        signals_(signals),
        restart_(restart),
        access_(access),
        untimed_(untimed) {}

  /// The thread runs on afterwards, unless it is gone, is frozen at a fault, or waits for home to
  /// execute an instruction.
  Status on_stop(const Stop& stop);

  /// Delivers a signal to the frozen thread although it blocks it, and lets it run. The signal is
  /// unblocked for just as long as the kernel needs to take it up; the mask that the handler's
  /// return restores is the program's.
  Status deliver_blocked(const siginfo_t& info);

 private:
  Status on_exit(const Stop& stop);
  Status on_end_of_wait();
  Status on_signal_stop(int signal);
  Status on_signal_from_node(int signal);
  Status on_cpu_fault(CpuFault fault, int signal);
  Status freeze_at_fault(std::int32_t reason = NeedHome::kFault);

  Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  SignalMirror& mirror_;
  SignalQueue& signals_;
  CallRestart& restart_;
  SharedMemoryAccess& access_;
  UntimedWait& untimed_;
};

}  // namespace drover
