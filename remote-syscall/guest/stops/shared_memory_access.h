// Has home execute the instructions of a thread that touch memory which stays home
// (memory_access.h).
#pragma once

#include <csignal>
#include <optional>

#include "remote-syscall/access_run.h"
#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"
#include "remote-syscall/memory_access.h"

namespace drover {

class SharedMemoryAccess {
 public:
  /// All outlive this.
  SharedMemoryAccess(Body& body, const BodyThread& thread, RunState& state, ThreadChannel& home,
                     Shortcuts& shortcuts)
      : body_(body), thread_(thread), state_(state), home_(home), shortcuts_(shortcuts) {}

  /// Whether a signal is the fault of such an access: an empty file stands there in the body.
  bool is_cause_of(const siginfo_t& info) const;
  /// The thread is stopped by that fault: sends the instruction home. It is frozen before the
  /// instruction instead if it was to freeze, or if the process has to come home for it.
  Status begin();
  /// Takes home's answer. In a body that `stays_stopped` the thread runs no instruction with it.
  Status finish(const MemoryAccessed& answer, bool stays_stopped);

 private:
  Status execute(MemoryAccess& access);
  std::optional<AccessRun> run_at(const Registers& registers) const;
  Status take_state(const Instruction& done) const;
  Status block_bus_errors_again();
  Status stay_for_home();

  Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  Shortcuts& shortcuts_;
  std::optional<AccessRun> run_;  // that was sent last, if it was one
};

}  // namespace drover
