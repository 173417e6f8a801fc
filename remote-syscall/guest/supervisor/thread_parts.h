// What a supervisor has for each thread of a body.
#pragma once

#include "remote-syscall/guest/calls/call_interruption.h"
#include "remote-syscall/guest/calls/file_mapper.h"
#include "remote-syscall/guest/children/fork_runner.h"
#include "remote-syscall/guest/children/thread_creator.h"
#include "remote-syscall/guest/children/vfork_runner.h"

namespace drover {

struct ThreadParts {
  // These outlive it.
  Body& body;
  BodyThread& thread;
  SecureChannel& channel;
  CpuWatch& cpu;
  Shortcuts& shortcuts;

  // Each uses only those above it.
  RunState state{};
  ThreadChannel home{thread, channel, shortcuts};
  CallNotification notification{body, thread, state};
  SignalMirror mirror{body, thread, state, home, cpu};
  SignalQueue signals{body, thread, state, home, mirror};
  CallRestart restart{body, thread};
  SharedMemoryAccess access{body, thread, state, home, shortcuts};
  UntimedWait untimed{body, thread};
  StopHandler stops{body, thread, state, home, mirror, signals, restart, access, untimed};
  ThreadControl control{body, thread, state, home, notification, signals, restart, stops};
  OutgoingCall call{body, thread, state, home, cpu, restart};
  CallInterruption interruption{state, notification, signals, restart, stops, control, call};
  ThreadCreator creator{body, thread, state, home, control, call};
  VforkRunner vfork{body, thread, state, home, stops, control, call};
  ForkRunner fork{body, thread, state, home, control, call};
  FileMapper mapper{body, thread, state, home, control, call};

  bool has_child() const { return vfork.has_child() || fork.has_child(); }
  /// Ends the thread's call without home.
  Status answer_here(std::int64_t result) {
    restart.note(result);
    DROVER_CHECK(control.hold_in_call());
    return state.gone() ? Status{} : notification.answer(result);
  }
};

}  // namespace drover
