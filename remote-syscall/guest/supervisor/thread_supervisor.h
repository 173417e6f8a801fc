// One thread of a body that runs: decides who executes each of its system calls, and hands what
// comes from home to the part that it is for.
#pragma once

#include <linux/seccomp.h>

#include <chrono>
#include <csignal>
#include <vector>

#include "common/net/secure_channel.h"
#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/calls/call_interruption.h"
#include "remote-syscall/guest/calls/file_mapper.h"
#include "remote-syscall/guest/calls/outgoing_call.h"
#include "remote-syscall/guest/children/fork_runner.h"
#include "remote-syscall/guest/children/thread_creator.h"
#include "remote-syscall/guest/children/vfork_runner.h"
#include "remote-syscall/guest/cpu/cpu_watch.h"
#include "remote-syscall/guest/journal/timed_call.h"
#include "remote-syscall/guest/shortcuts/shortcuts.h"
#include "remote-syscall/guest/shortcuts/sleep_detector.h"
#include "remote-syscall/guest/signals/signal_mirror.h"
#include "remote-syscall/guest/signals/signal_queue.h"
#include "remote-syscall/guest/stops/call_notification.h"
#include "remote-syscall/guest/stops/call_restart.h"
#include "remote-syscall/guest/stops/shared_memory_access.h"
#include "remote-syscall/guest/stops/stop_handler.h"
#include "remote-syscall/guest/stops/thread_control.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"
#include "remote-syscall/memory_access.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Most calls are answered sooner, and programs that pause now and then are not held up.
inline constexpr std::chrono::milliseconds kLongCall{100};

class ThreadSupervisor {
 public:
  /// All outlive this. The thread is stopped, its registers set.
  ThreadSupervisor(Body& body, BodyThread& thread, SecureChannel& channel, CpuWatch& cpu,
                   Shortcuts& shortcuts);
  ThreadSupervisor(const ThreadSupervisor&) = delete;
  ThreadSupervisor& operator=(const ThreadSupervisor&) = delete;

  const BodyThread& thread() const { return thread_; }
  const RunState& state() const { return state_; }
  FileMapper& mapper() { return mapper_; }
  VforkRunner& vfork() { return vfork_; }
  ForkRunner& fork() { return fork_; }
  /// Whether calls of this thread of the kernel's are for `dispatch`.
  bool runs(pid_t tid) const { return thread_.tid == tid || fork_.has_copy(tid); }

  /// Takes up one of its calls.
  Status dispatch(const seccomp_notif& notification);
  /// An answer from home is due, which comes even if home has told us to leave.
  bool awaits_home() const {
    if (vfork_.has_child()) return vfork_.awaits_home();
    return !state_.gone() && !mapper_.awaits_content() && state_.depends_on_home();
  }
  /// It is in a call at home that may give it a descriptor.
  bool may_get_descriptor() const;
  /// If it has waited in the kernel for kLongCall, it waits for its answer in a stop instead.
  Status wait_stopped();

  // What home sends: kReply, kChildReply (for any thread), kMaskSet, kAccessed and kSignal.
  Status on_reply(ByteView payload);
  Status on_child_reply(const ChildReply& message);
  Status on_mask_set();
  Status on_accessed(const MemoryAccessed& answer, bool stays_stopped) {
    return access_.finish(answer, stays_stopped);
  }
  Status on_signal(const SignalMessage& message);

  // For OwnSignals. `is_sender`: the thread waits for the answer to the call that sends it.
  Status on_own_signal(const siginfo_t& info, bool is_sender);
  Status tell_untold_mask() { return mirror_.tell_untold(); }

  // As in ThreadControl.
  Status run() { return vfork_.has_child() ? vfork_.run() : control_.run(); }
  Status look();
  Status interrupt_mask_change() { return control_.interrupt_mask_change(); }
  Status begin_to_stop() { return control_.begin_to_stop(); }
  Status freeze() { return control_.freeze(call_.sent()); }
  Status group_stop() { return control_.group_stop(); }

  // For a protected body.
  /// Whether the call leaves an entry in the journal before the thread goes on, as a rule.
  bool is_journaled(const seccomp_data& call) const;
  /// Instead of `dispatch`: the thread makes the call again.
  Status put_back(const seccomp_notif& notification);
  /// Of a call that is not journaled, if the body's kernel would time it.
  std::optional<CallTimeout> timeout_of(const seccomp_data& call) const;
  /// Instead of `dispatch`, for such a call. It may have to be made again.
  Status wait_untimed(const seccomp_notif& notification, UntimedWait::TimeLeft left);
  bool waits_untimed() const { return untimed_.is_under_way() && !state_.gone(); }
  Status end_untimed_wait(UntimedWait::End end);
  /// Since it was last asked, it has read a clock in a way that the VdsoHooks is not for.
  bool wants_clocks_unhooked() { return std::exchange(wants_clocks_unhooked_, false); }
  /// Whether its registers, and the call that it may be in, say all about it.
  bool is_settled() const;
  /// Has it wait in a stop, if it is in a call.
  Status stop_in_call();
  /// Makes registers that were taken of it those with which it goes on in another body; there it
  /// sends the call again that it is in. Gives the end of its local sleep.
  std::optional<LocalSleep::Clock::time_point> show_for_snapshot(Registers& registers) const;
  OutgoingCall& call() { return call_; }
  const CallArguments& call_arguments() const { return arguments_; }
  ThreadChannel& channel() { return home_; }

  /// Tells home the thread's mask.
  Status declare_mask_anew() { return home_.send_mask(false); }
  /// Signals that came from home and were not yet delivered: they go where the body goes.
  std::vector<siginfo_t> undelivered() const { return signals_.undelivered(); }
  /// Takes over what was undelivered where the body was before; to be called before `run`.
  void adopt(const std::vector<siginfo_t>& signals) { signals_.adopt(signals); }

 private:
  bool has_child() const { return vfork_.has_child() || fork_.has_child(); }
  Status begin_call(const seccomp_notif& notification);
  Status read_clock(int number, const CallArguments& arguments);
  Status execute_here(const seccomp_data& call);
  bool is_recorded_clock(const seccomp_data& call) const;
  Status answer_here(std::int64_t result);
  Status forward(int number, const CallArguments& arguments);
  bool is_news(const CallReply& reply) const;
  Status answer_from_ahead();
  Result<std::int64_t> apply_reply(CallEnd end, CallReply reply);
  bool is_in_reading() const;
  Status finish_call(CallEnd end, CallReply reply);
  Status return_from_call(std::int64_t result);
  bool can_start_programs() const;
  Status clone(int number, const CallArguments& arguments);
  Status exec(int number, const CallArguments& arguments);
  bool can_unmap_in_p(int number, const CallArguments& arguments) const;
  Status unmap_in_p(const CallArguments& arguments);
  Status unmap_here();
  Status mediate(int number, const CallArguments& arguments);
  Status end(int number, const CallArguments& arguments);

  Body& body_;
  BodyThread& thread_;
  CpuWatch& cpu_;
  Shortcuts& shortcuts_;
  // Each part uses only those above it.
  RunState state_;
  ThreadChannel home_;
  CallNotification notification_;
  SignalMirror mirror_;
  SignalQueue signals_;
  CallRestart restart_;
  SharedMemoryAccess access_;
  UntimedWait untimed_;
  StopHandler stops_;
  ThreadControl control_;
  OutgoingCall call_;
  CallInterruption interruption_;
  ThreadCreator creator_;
  VforkRunner vfork_;
  ForkRunner fork_;
  FileMapper mapper_;
  CallArguments arguments_{};  // of the call that was last forwarded, with the body's addresses
  SleepDetector sleeps_;
  ReadingBudget unrecorded_clocks_{10'000, 50'000};
  bool wants_clocks_unhooked_ = false;
};

}  // namespace drover
