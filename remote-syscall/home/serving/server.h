// The home side of a process that is away: all threads of P, and what its body's threads say.
#pragma once

#include "remote-syscall/home/children/vfork_children.h"
#include "remote-syscall/home/process/news.h"
#include "remote-syscall/home/serving/group_stop.h"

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
  /// `prepare` is called before P executes a call of the program's.
  void before_calls(std::function<void(const CallRequest&)> prepare) {
    process_.before_call = std::move(prepare);
  }
  /// Outlives this.
  void observe_calls(CallObserver& observer) { process_.observer = &observer; }
  /// Its calls on files may be answered on the node.
  void allow_shortcuts() { process_.allows_shortcuts = true; }
  /// Not even a read is made in its place.
  void leave_files_to_process() { process_.files.give_up_duplicates(); }
  /// Lookups are made, and files read, ahead. `settled` outlives this.
  void answer_ahead(const SettledFiles& settled, OrderTable orders);
  void tell_user_by(CollectedWrites::TellUser tell) {
    process_.writes.tell_user_by(std::move(tell));
  }

  HomeThreadGroup& threads() { return threads_; }
  const HomeThreadGroup& threads() const { return threads_; }
  HomeCpuTimers& timers() { return process_.timers; }
  const HomeCpuTimers& timers() const { return process_.timers; }
  HomeFiles& descriptors() { return process_.files; }
  const CallRooms& rooms() const { return process_.rooms; }
  FileWatch& files() { return files_; }
  const FileWatch& files() const { return files_; }
  WriteBarrier& writes() { return barrier_; }
  /// Its children of vfork(2) that have not executed a program yet.
  VforkChildren& children() { return children_; }
  /// What the process has done that others can tell.
  Effects& effects() { return process_.effects; }

  /// P is making lookups ahead, which may take long. Nothing is being sent.
  bool is_looking_ahead() const { return process_.ahead && process_.ahead->is_waiting(); }

  /// Takes one frame of the running body's.
  Status on_frame(const Frame& frame);
  /// Takes up what has happened to P. To be called whenever a child of ours may have changed.
  /// Who takes SIGCHLD says whether one has come since the last look: else the kernel is not asked.
  Status look(bool child_signalled = true);

  /// Tells the guest what others have changed of P. To be called now and then.
  Status tell_of_changes();

  /// Stops serving for a move: calls under way are cancelled or their results sent; calls that
  /// still come are sent back unexecuted. P is stopped afterwards.
  Status begin_recall();
  /// Serves again: the body goes on, where it was or on another node. Timers that were given back
  /// are taken over again.
  Status end_recall();
  /// The body is lost: stops all threads of P, without a word to anybody. On failure it may be
  /// tried again.
  Status break_off();
  /// All threads of P are stopped: whether a signal stops the process by now (`stop_begun`). For
  /// the kernel tells of that only when they run.
  Status notice_stop();
  /// The same after `break_off`.
  Status notice_stop_without_body();

  /// In a recall: an error if P may lack descriptors or offsets that the program has.
  Status check_caught_up() const;
  /// A file that it has mapped has changed: no body is to run any more.
  bool is_halted() const { return process_.is_halted; }
  /// A frame of a guest that is gone, for `finish_writes`.
  void keep_unread(const Frame& frame);
  /// The process is over: makes the collected writes that have arrived, and with `asks_guest` the
  /// rest, within a few seconds. False: some may be missing.
  bool finish_writes(bool asks_guest) {
    return barrier_.finish(stop_.take_postponed(), asks_guest);
  }

  /// Serves another body from now on, whose threads are stopped, and which has been told if a
  /// signal stops the process. The old one is no longer answered.
  Status attach(SecureChannel& channel);
  /// The same for a body that has replayed the old one's journal: calls and signals go on where
  /// they are. The server `has_served_all`.
  Status attach_replayed(SecureChannel& channel);
  /// No frame waits for output to be written, or for the end of a stop.
  bool has_served_all() const { return !barrier_.has_waiting() && !stop_.has_postponed(); }

  /// The process is stopped, and its body stands still.
  bool stopped() const { return stop_.is_told(); }

  /// How P has ended, if that has been told already: it is told once.
  std::optional<int> wait_status() const;
  std::optional<HomeEvent> take_event() { return std::exchange(process_.event, {}); }

 private:
  HollowThread& leader() const { return process_.threads->front(); }
  Status change_channel(SecureChannel& channel);
  Status serve(const Frame& frame);
  Status on_exit(const ExitMessage& message);
  Status on_fatal(const FatalMessage& message);
  Status tend_timers();
  Status notice_end();

  HomeProcess process_;
  VforkChildren children_{process_};
  HomeThreadGroup threads_{process_};
  FileWatch files_{process_};
  WriteBarrier barrier_{process_, threads_, [this](const Frame& frame) { return serve(frame); }};
  GroupStop stop_;
};

}  // namespace drover
