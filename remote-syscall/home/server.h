// The home side of a process that is away: all threads of P, and what its body's threads say.
#pragma once

#include <deque>
#include <list>
#include <vector>

#include "remote-syscall/home/children/vfork_children.h"
#include "remote-syscall/home/threads/thread.h"

namespace drover {

class HomeServer {
 public:
  /// The threads are hollow, the leading one first; the process's action for every signal is as in
  /// `actions`. All outlive this. `stopped`: the body has been told that the process is.
  HomeServer(std::list<HollowThread>& threads, const ForeignMemory& memory, SecureChannel& channel,
             const std::array<KernelSigaction, kSignalCount>& actions, CallCounters& counters,
             bool stopped = false);

  /// What others see of its memory is to be kept true. Outlives this; nothing: it is not shown.
  void show_memory(MemoryView* view) { process_.view = view; }
  /// It may map files. Outlives this.
  void hold_files(FileHolder& holder) { process_.holder = &holder; }
  /// Its calls on files may be answered on the node.
  void allow_shortcuts() { process_.allows_shortcuts = true; }
  /// Lookups are made, and files read, ahead. `settled` outlives this.
  void answer_ahead(const SettledFiles& settled, OrderTable orders);

  /// P is making lookups ahead, which may take long. Nothing is being sent.
  bool is_looking_ahead() const { return process_.ahead && process_.ahead->lookups.is_waiting(); }

  /// Takes one frame of the running body's.
  Status on_frame(const Frame& frame);
  /// Takes up what has happened to P. To be called whenever a child of ours may have changed.
  Status look() { return look(/*child_signalled=*/true); }
  /// The same for who takes SIGCHLD: the kernel is asked only if one has come since the last look.
  Status look(bool child_signalled);
  /// Lets threads of P that have no call under way wait for signals.
  Status rest();
  /// For how long it is well that threads are stopped and would not notice a signal: then it is to
  /// `rest`. Nothing if none is.
  std::optional<std::chrono::milliseconds> time_until_park() const;
  /// Takes P's timers by CPU time over, which count both sides from now on: before anything else.
  Status adopt_timers() { return process_.timers.adopt(); }
  /// Gives them back; `last` is what the body has used in all, if that is known. If P does not come
  /// home after all, `end_recall` takes them over again.
  Status give_back_timers(const std::optional<CpuUsedMessage>& last) {
    return process_.timers.give_back(last);
  }
  /// The same, as if nothing had ever been used away.
  Status give_back_timers_as_they_were() { return process_.timers.give_back_as_they_were(); }

  /// Sees whether the body's mapped files and its credit still hold, if that is due (news.cpp).
  Status watch_files();
  std::chrono::milliseconds time_until_watch() const;
  /// Looks at its mapped files now: false if the body has been stopped for good because of them.
  Result<bool> may_run();
  /// Readable when a pipe with credit has lost its reader; -1 if there has been none.
  int lost_readers() const { return process_.writes.lost_readers(); }
  /// Makes `watch_files` due.
  void watch_files_at_once() { files_watched_ = {}; }

  /// Tells the guest what others have changed of P. To be called now and then.
  Status tell_of_changes();
  /// The thread of the body is in a call that a move has disturbed, and goes on with it.
  void await_call(pid_t tid);

  /// Stops serving for a move: calls under way are cancelled or their results sent; calls that
  /// still come are sent back unexecuted. P is stopped afterwards.
  Status begin_recall();
  /// Serves again: the body goes on, where it was or on another node.
  Status end_recall();
  /// The body is lost: stops all threads of P, without a word to anybody. On failure it may be
  /// tried again.
  Status break_off();
  /// So much of the CPU time that P's kernel counts was used away.
  std::uint64_t charged_cpu_ns() const { return process_.timers.charged_ns(); }
  /// Its children of vfork(2) that have not executed a program yet.
  VforkChildren& children() { return children_; }
  /// What the process has done that others can tell.
  Effects& effects() { return process_.effects; }
  /// All threads of P are stopped: whether a signal stops the process by now (`stop_begun`). For
  /// the kernel tells of that only when they run.
  Status notice_stop();
  /// The same after `break_off`.
  Status notice_stop_without_body();
  /// Threads of P that are in no call.
  std::vector<HollowThread*> resting();

  // Collected writes (write_barrier.cpp).
  void tell_user_by(CollectedWrites::TellUser tell) {
    process_.writes.tell_user_by(std::move(tell));
  }
  /// Waits a little for those that have arrived. An error if P cannot be let go: some are left, or
  /// one has failed, and the exit status of a process that is free could be 0.
  Status settle_writes();
  /// For a process that has to come home: kills it if one still fails. Whether it did.
  bool kill_if_output_lost();
  /// In a recall: an error if the guest may still have some.
  Status check_writes_arrived() const;
  /// The same if P may lack descriptors or offsets that the program has (catch_up.cpp).
  Status check_caught_up() const;
  /// A frame of a guest that is gone, for `finish_writes`.
  void keep_unread(const Frame& frame);
  /// The process is over: makes those that have arrived, and with `asks_guest` the rest, within a
  /// few seconds. False: some may be missing.
  bool finish_writes(bool asks_guest);

  /// Serves another body from now on, whose threads are stopped, and which has been told if a
  /// signal stops the process. The old one is no longer answered.
  Status attach(SecureChannel& channel);

  /// A signal stops the process, or at least some of its threads so far.
  bool stop_begun() const;
  /// The process is stopped, and its body stands still.
  bool stopped() const { return told_of_stop_; }

  /// How P has ended, if that has been told already: it is told once.
  std::optional<int> wait_status() const;
  std::optional<HomeEvent> take_event() { return std::exchange(process_.event, {}); }
  /// Signals taken from a thread of P that the body has not been told of.
  std::vector<siginfo_t> untold(pid_t tid) const;
  /// Signals that waited for a thread of P, and wait no more: the body is told of them if P stays
  /// away.
  void add_unforwarded(pid_t tid, const std::vector<siginfo_t>& infos);

 private:
  Result<HomeThread*> thread(pid_t tid);
  HomeThread& leader() { return threads_.front(); }
  Status serve(const Frame& frame);
  Status on_read_asked(const ReadAsked& asked);
  Status on_catch_up(const CatchUp& message);
  void kill_for_shared_offset(int fd);
  Result<HollowThread*> stop_idle_thread();
  Status on_exit(const ExitMessage& message);
  Status end_thread(HomeThread& thread);
  void serve_new_threads();
  Status on_threads(const ThreadsMessage& message);
  Status on_fatal(const FatalMessage& message);
  Status take_back(pid_t tid, std::vector<siginfo_t> infos);
  void charge();
  Status tend_timers();
  Status notice_end();
  Status follow_stop();
  Status park_threads();
  Status tell_of_stop();
  Status tell_of_end_of_stop();
  bool waits_for_end_of_stop(const Frame& frame) const;
  Status postpone(const Frame& frame);
  Status serve_postponed();
  Status serve_after_writes(const Frame& frame);
  Status serve_behind_writes();
  bool is_due(const Frame& frame, std::chrono::milliseconds patience);
  Status serve_in_turn(const Frame& frame);
  int exit_status_after_writes(int status);
  void notice_kill();

  HomeProcess process_;
  VforkChildren children_{process_};
  std::list<HomeThread> threads_;  // of each of the process that has not ended
  bool told_of_stop_ = false;
  std::deque<Frame> postponed_;  // of a body that had not heard of the stop yet
  std::size_t postponed_bytes_ = 0;
  std::deque<Frame> behind_writes_;  // older than those
  std::size_t behind_writes_bytes_ = 0;
  std::chrono::steady_clock::time_point files_watched_ = std::chrono::steady_clock::now();
};

}  // namespace drover
