// One thread of a body that runs: executes what is decided about each of its system calls, and
// hands what comes from home to the part that it is for.
#pragma once

#include "remote-syscall/guest/supervisor/forwarded_calls.h"
#include "remote-syscall/guest/supervisor/local_calls.h"

namespace drover {

/// Most calls are answered sooner, and programs that pause now and then are not held up.
inline constexpr std::chrono::milliseconds kLongCall{100};

class ThreadSupervisor {
 public:
  /// All outlive this. The thread is stopped, its registers set.
  ThreadSupervisor(Body& body, BodyThread& thread, SecureChannel& channel, CpuWatch& cpu,
                   Shortcuts& shortcuts)
      : parts_{body, thread, channel, cpu, shortcuts} {}
  ThreadSupervisor(const ThreadSupervisor&) = delete;
  ThreadSupervisor& operator=(const ThreadSupervisor&) = delete;

  const BodyThread& thread() const { return parts_.thread; }
  const RunState& state() const { return parts_.state; }
  ThreadParts& parts() { return parts_; }
  const ThreadParts& parts() const { return parts_; }
  LocalCalls& local_calls() { return local_; }
  ForwardedCalls& forwarded_calls() { return forwarded_; }
  const ForwardedCalls& forwarded_calls() const { return forwarded_; }

  /// What `dispatch` would do with that call now.
  CallDecision decide(const seccomp_data& call) const;
  Status dispatch(const seccomp_notif& notification);
  /// Instead of that: the thread makes the call again.
  Status put_back(const seccomp_notif& notification);

  /// An answer from home is due, which comes even if home has told us to leave.
  bool awaits_home() const;
  /// Has it wait in a stop, if it waits for home in the kernel.
  Status stop_in_call();

  /// kChildReply, for any thread.
  Status on_child_reply(const ChildReply& message);
  /// kMaskSet
  Status on_mask_set();
  /// kSignal
  Status on_signal(const SignalMessage& message);

  // As in ThreadControl.
  Status run() { return parts_.vfork.has_child() ? parts_.vfork.run() : parts_.control.run(); }
  Status look();

 private:
  Status execute(const CallDecision& call, const seccomp_data& data);

  ThreadParts parts_;
  LocalCalls local_{parts_};
  ForwardedCalls forwarded_{parts_};
};

}  // namespace drover
