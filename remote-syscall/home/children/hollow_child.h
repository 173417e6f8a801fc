// The real child of P behind a vfork(2) of the body (vfork_messages.h): it shares P's memory, and
// executes calls from the scratch until it executes a program or ends.
//
// A program that it executes has the privileges that it would have untraced, set-user-ID or not
// (common/process/tracing/privileged_exec.h). So the child makes no call of the guest's after that.
#pragma once

#include <csignal>
#include <cstdint>
#include <optional>

#include "common/process/injection/scratch.h"
#include "common/process/memory/foreign_memory.h"
#include "common/process/tracing/traced_thread.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/vfork_messages.h"

namespace drover {

/// If a function fails with `is_gone`, the child is being killed: `look` finds it over.
class HollowChild {
 public:
  /// So much a call may carry. The rest of its parent's room is left to calls of ours.
  static constexpr std::uint64_t kRoom = Scratch::kDataSize - Scratch::kOwnDataSize;

  /// `pid` has just been made by `parent`, with CLONE_PTRACE and these actions. `memory` is P's,
  /// and outlives this.
  HollowChild(pid_t pid, const HollowThread& parent, const ForeignMemory& memory,
              const ChildActions& actions);
  /// Waits for its first stop, and gives it a mask.
  Status take_up(SignalMask mask);

  /// It is a child of fork(2). So it neither stops nor ends by a signal that can be held, for its
  /// parent would hear; and after its exec it is left stopped (new_programs.h).
  void mark_forked() { is_forked_ = true; }

  pid_t pid() const { return thread_.tid(); }
  pid_t parent() const { return parent_; }
  /// Where the data of its calls are.
  ForeignAddress room() const { return scratch_.data() + Scratch::kOwnDataSize; }
  /// It is stopped, and in no call.
  bool rests() const { return state_ == State::kResting; }
  /// It has executed a program, or it has ended and its parent may wait for it.
  bool is_over() const { return state_ == State::kOver; }
  bool has_executed() const { return has_executed_; }
  /// It has come upon a signal that takes its memory, to be handled or to dump core. That is
  /// delivered by `let_go`, and no call can be made before.
  std::optional<int> held_signal() const;

  /// Starts a call, with these actions. Only when it rests, without a held signal.
  Status start(CallRequest& request, const ChildActions& actions);
  /// Takes up what has happened to it; never blocks.
  Status look();
  /// Has it take the signals that wait for it, if it rests.
  Status take_signals();
  /// The raw result of its call, once, when it rests again: a restart code if that was given up.
  std::optional<std::int64_t> take_result();
  /// Closes one of its descriptors. Only when it rests.
  Status close(int fd) const;
  /// Makes it rest; a call that waits is given up. If that fails, it goes on.
  Status stop();
  /// Ends it.
  void kill();
  /// After that: until it is over.
  Status await_end();

  /// Makes it what the child in the body is. Only when it rests.
  Status load(const ChildState& state);
  /// After that, once P has its memory: it goes on untraced.
  Status let_go();

 private:
  enum class State : std::uint8_t {
    kResting,
    kCalling,
    kTakingSignals,  ///< on the way to a call that does nothing
    kDying,
    kOver,
  };

  Status set_actions(const ChildActions& actions);
  Status run_to_call(State state, int number, const CallArguments& arguments);
  Status handle(const Stop& stop);
  Status on_call_stop();
  Status on_signal(int signal);
  Status rest_before_result();
  Status resume(int signal = 0) const;

  TracedThread thread_;
  pid_t parent_;
  const ForeignMemory* memory_;
  Scratch scratch_;
  Registers base_{};
  ChildActions actions_;  // as its kernel has them
  State state_ = State::kResting;
  bool stopping_ = false;
  bool has_executed_ = false;
  bool is_forked_ = false;
  std::optional<std::int64_t> result_;
  std::optional<siginfo_t> held_signal_;
};

/// Whether an error says that a traced process has ended, or is ending.
inline bool is_gone(const Error& error) {
  return error.code == ESRCH || error.kind == ErrorKind::kProcessGone;
}

}  // namespace drover
