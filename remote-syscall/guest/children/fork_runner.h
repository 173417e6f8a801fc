// Runs a child of fork(2) up to its exec, in a copy of the body (vfork_messages.h).
//
// Until then the fork is tentative: the parent's thread stays in its call, and the child may make
// only calls whose effects end with it. If it wants more, both the copy and the child at home are
// killed, and the process comes home and forks there. The program can tell from neither outcome
// more than that its parent was slow.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "remote-syscall/guest/children/child_calls.h"
#include "remote-syscall/guest/children/wanted_child.h"
#include "remote-syscall/guest/stops/thread_control.h"

namespace drover {

class ForkRunner {
 public:
  /// All outlive this.
  ForkRunner(Body& body, const BodyThread& thread, RunState& state, ThreadChannel& home,
             ThreadControl& control, OutgoingCall& call)
      : body_(body), thread_(thread), state_(state), home_(home), control_(control), call_(call) {}

  /// Asks home for the child, or for a homecoming. `number` is that of the program's call.
  Status ask(int number, const WantedChild& wanted);
  /// Home has made it, and replied with `result`: the child begins to run.
  Status begin(std::int64_t result);

  /// Home has yet to say whether the child has executed a program.
  bool has_child() const { return pid_.has_value(); }
  bool has_child(std::int32_t pid) const { return pid_ == pid; }
  bool has_copy(pid_t tid) const { return copy_ && copy_->thread.tid() == tid; }

  /// Handles a stop that the copy has come to, if there is one.
  Status look();
  Status on_reply(const ChildReply& message);
  /// Gives up a child that computes instead of executing a program.
  Status check_progress();
  /// The body runs on after a move that has failed, maybe before home had removed a child that was
  /// given up: asks for the homecoming again.
  Status remind_home();

 private:
  /// A launcher closes some descriptors and tries the directories of PATH.
  static constexpr int kMostCalls = 1024;
  static constexpr std::chrono::milliseconds kMostCpuTime{50};

  struct Copy {
    TracedThread thread;
    ForeignMemory memory;
    int calls = 0;
    bool is_in_call = false;  // that home executes
  };

  Status make_copy(std::int32_t pid);
  Status follow_copy();
  Status on_signal();
  Status on_call_begins();
  Status pass_on(const CallReply& reply);
  Status unless_failed(const Status& step);
  Status give_up();
  Status end(bool is_undone);
  void kill_copy();

  Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  ThreadControl& control_;
  OutgoingCall& call_;
  int number_ = 0;
  WantedChild wanted_;
  std::optional<std::int32_t> pid_;
  std::optional<Copy> copy_;  // none once it has been given up
  std::optional<ChildCalls> calls_;
  std::vector<TracedThread> dying_;  // copies: a large one takes its time
};

}  // namespace drover
