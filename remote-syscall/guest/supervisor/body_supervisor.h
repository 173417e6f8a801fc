// The remote side of a body that runs: takes the system calls of its threads from the seccomp
// listener (Documentation/userspace-api/seccomp_filter.rst), hands each thread what home has for
// it, and stops them all when the body is to move.
#pragma once

#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <vector>

#include "remote-syscall/guest/cpu/cpu_watch.h"
#include "remote-syscall/guest/supervisor/thread_supervisor.h"

namespace drover {

/// By the thread's id as it sees itself.
using SignalsOfThreads = std::map<std::int32_t, std::vector<siginfo_t>>;

class BodySupervisor {
 public:
  /// Both outlive this. The body is stopped, its registers set.
  BodySupervisor(Body& body, SecureChannel& channel);
  BodySupervisor(const BodySupervisor&) = delete;
  BodySupervisor& operator=(const BodySupervisor&) = delete;

  /// Lets the body run, or those threads go on that are stopped; not while the process is stopped.
  Status run();
  /// Stops it where its state can be taken. The frames that arrive meanwhile are handled; calls
  /// under way are waited for: their answers come, since home has been told to stop. `next_word`
  /// receives what home says.
  Status freeze(const std::function<Result<Frame>()>& next_word);

  /// Takes one notification from the listener, if there is one.
  Status on_notification();
  /// The same in two steps.
  Result<std::optional<seccomp_notif>> receive_call();
  Status dispatch(const seccomp_notif& notification);
  /// Takes up what has happened to the body. To be called after each SIGCHLD.
  Status look();
  /// Has threads that wait for home for long do so in a stop. A machine that is being suspended, or
  /// saved by Xen, stops all processes by itself, but none that waits for an answer in the kernel.
  /// Gives up forks whose children compute.
  Status tend_long_calls();
  /// That may have something to do soon.
  bool has_calls_to_tend();
  /// kReply, kSignal, kMaskSet, kStop and kContinue.
  Status on_frame(const Frame& frame);
  /// The process is stopped by a signal: until it goes on, nothing of the body runs. Threads that
  /// wait for home need not be stopped for it.
  Status group_stop();
  /// The same for good: threads also stay stopped with the replies that they wait for.
  Status hold();
  /// Stops the body for this node's own reasons. Home is not told, and may stop, continue and move
  /// the process meanwhile; `run` has no effect until `end_pause`.
  Status pause();
  void end_pause() { paused_ = false; }
  /// When a thread has last run in spite of `hold`. One does for a moment if its call has to be
  /// completed here, as clone(2) has.
  std::optional<std::chrono::steady_clock::time_point> ran_until() const { return ran_until_; }

  /// Does `work` while no thread runs. Those that wait for home are not stopped for it.
  Status while_stopped(const std::function<Status()>& work);

  /// All of it.
  bool frozen() const;
  /// The body is gone; home has been told how.
  bool ended() const;
  /// The process is stopped by a signal.
  bool stopped() const { return stopped_; }
  /// The program is ending: home knows, and nothing is left to be moved.
  bool exiting() const;
  /// Signals that came from home and were not yet delivered: they go where the body goes.
  SignalsOfThreads undelivered() const;
  /// Takes over what was undelivered where the body was before; to be called before `run`.
  void adopt(const SignalsOfThreads& signals);
  /// Tells home the program's threads, masks and actions: where the body was before, that may have
  /// been said to a home that could not hear it any more.
  Status declare_anew();
  /// Tells home what the body has used by now.
  Status tell_cpu_used() { return cpu_.tell(); }
  /// To be called about once a second.
  Status beat();
  /// When `run_due` has something to do.
  std::optional<Shortcut::Clock::time_point> due() const;
  Status run_due();
  /// A CpuAlarm rang.
  Status on_cpu_alarm() { return frozen() || ended() ? Status{} : cpu_.on_alarm(); }
  // For a protected body.
  std::list<ThreadSupervisor>& threads() { return threads_; }
  Result<ThreadSupervisor*> thread(std::int32_t home_tid);
  /// Null if it has ended.
  ThreadSupervisor* caller_of(const seccomp_notif& notification);
  Shortcuts& shortcuts() { return shortcuts_; }
  /// After a replay, which has none.
  void add_shortcuts();
  Status unhook_clocks();
  /// Instead of `dispatch`: its thread, which cannot stop before, makes the call again.
  Status put_back(const seccomp_notif& notification);

  const OwnedFd& listener() const { return body_->listener; }

 private:
  /// A tgkill(2) that waits until its target can take the signal on the node. By way of home, it
  /// would have to meet the same call in a replay.
  struct DelayedSignal {
    seccomp_notif call;
    Shortcut::Clock::time_point until;
  };

  bool is_worth_delay(const seccomp_notif& notification);
  Status dispatch_if_admitted(const seccomp_notif& notification);
  Status put_back_delayed();
  Status notice_signal_from_node();
  bool replays() const { return body_->journal != nullptr && body_->journal->is_replay(); }
  Status on_signal(const SignalMessage& message);
  Status on_schedule(const ScheduleMessage& message);
  Status tell_memory(const MemoryAsked& asked) const;
  Status on_content(const Frame& frame);
  Status release_files_before(const seccomp_data& call);
  Status release_files();
  bool awaits_home() const;
  void forget_ended();
  Status supervise_new_thread();
  Status group_continue();
  bool must_stand_still() const { return stopped_ || paused_; }
  /// Stops the threads that run, if the body is to stand still.
  Status keep_still();

  Body* body_;
  SecureChannel* channel_;
  CpuWatch cpu_;
  Shortcuts shortcuts_;
  std::list<ThreadSupervisor> threads_;
  bool stopped_ = false;
  bool paused_ = false;
  std::optional<std::chrono::steady_clock::time_point> ran_until_;
  int mappings_since_release_ = 0;
  std::optional<std::chrono::steady_clock::time_point> release_due_;
  SynchronousWakeUps wake_ups_;
  std::optional<DelayedSignal> delayed_;
  std::vector<seccomp_notif> not_admitted_;  // by the journal, so far
};

}  // namespace drover
