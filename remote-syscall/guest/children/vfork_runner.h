// Runs a child of vfork(2) in the thread that is its parent and has to wait for it anyway
// (vfork_messages.h). To the rest of the supervisor it is in a call at home all that time.
#pragma once

#include <cstdint>
#include <optional>

#include "remote-syscall/guest/children/child_calls.h"
#include "remote-syscall/guest/children/wanted_child.h"
#include "remote-syscall/guest/stops/thread_control.h"
#include "remote-syscall/vfork_messages.h"

namespace drover {

class VforkRunner {
 public:
  /// All outlive this.
  VforkRunner(Body& body, const BodyThread& thread, RunState& state, ThreadChannel& home,
              StopHandler& stops, ThreadControl& control, OutgoingCall& call)
      : body_(body),
        thread_(thread),
        state_(state),
        home_(home),
        stops_(stops),
        control_(control),
        call_(call) {}

  /// Asks home for the child. `number` is that of the program's call.
  Status ask(int number, const WantedChild& wanted);
  /// Home has made it, and replied with `result`: the child begins to run.
  Status begin(std::int64_t result);

  /// The thread has a child. Only then may the functions below be called, but for `freeze`.
  bool has_child() const { return child_.has_value(); }
  bool has_child(std::int32_t pid) const { return child_ && child_->calls.pid() == pid; }
  bool awaits_home() const { return phase_ == Phase::kInCall && !state_.gone(); }

  /// Handles a stop that the thread has come to, if there is one.
  Status look();
  Status on_reply(const ChildReply& message);
  /// Freezes the thread as the parent, and tells home how the child goes on. It may not be waiting
  /// for home. Does nothing without a child.
  Status freeze();
  /// The thread is frozen: the child goes on.
  Status run();

 private:
  enum class Phase : std::uint8_t {
    kRuns,
    kInCall,  ///< the thread is stopped at the end of a call that home executes
    kAside,   ///< the thread is frozen, and is the parent
  };
  struct Context {
    Registers registers{};
    Bytes extended_state;
  };
  struct Child {
    ChildCalls calls;
    Context aside;  // while the thread is the parent
  };

  Status on_call_begins();
  Status skip_call();
  Status need_home(int number);
  Status stop();
  Status put_aside();
  Status end();

  Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  StopHandler& stops_;
  ThreadControl& control_;
  OutgoingCall& call_;
  WantedChild wanted_;
  std::optional<Child> child_;
  Phase phase_ = Phase::kAside;
  Context parent_;
  SignalMask parents_mask_ = 0;
};

}  // namespace drover
