// The process of a task at home. It stays in a ptrace stop before its first instruction, and keeps
// its pid, parent and descriptors. Until the commit it is unchanged, so it simply runs if taskd
// dies, unless a signal that would have ended it was taken from it: then it is killed.
//
// Signals stay pending in it, where they are looked for. Whether one was sent to its process group
// does not show in its siginfo, so it gets a *witness*: a stopped child in the same group. The
// witness stays after a signal, because the next may follow at once, as make's SIGTERM does.
//
// The thread that has seized it must exit afterwards: only then does the parent of one that was
// killed learn of that.
#pragma once

#include <optional>
#include <set>

#include "migrate/tasks/fresh_process.h"
#include "migrate/tasks/holder/parked_exec.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class StandIn {
 public:
  /// Does not wait. Nothing if the process has visibly begun to run, or is traced.
  static std::optional<StandIn> seize(pid_t pid);
  /// The same of one that another thread has stopped at its exec.
  static std::optional<StandIn> seize(const ParkedExec& parked);
  /// Waits for its stop. False if it has executed an instruction after all.
  bool is_fresh();
  const FreshProcess& process() const { return process_; }

  /// Comes before any signal is taken. `start` outlives it.
  void set_start(const wire::Start& start) { start_ = &start; }

  /// Does nothing if it has one.
  Status add_witness();
  /// As its task has. It stays there after a discard: its program will ask for the same.
  Status lead_group();
  /// Those that have come since the last time. An error if it has been killed, or is to stop, or
  /// blocks one.
  Result<std::vector<wire::Signal>> take_signals();
  /// Of those that were taken: how many would terminate a process.
  std::uint32_t terminating_signals() const;
  /// Whether one of those would end its program at its start.
  bool has_taken_ending_signal() const;
  /// The first such signal that is no longer pending, also if it is yet to be taken; or 0. The
  /// process dies of it when it is released.
  int ending_signal() const { return ending_signal_; }
  /// All such signals.
  std::set<int> ending_signals() const;
  /// Its program survives them, so it does not get them when it is released.
  void forget_ending_signals();
  /// One that waits and would terminate it, other than those `survived`; SIGKILL if it is dead.
  std::optional<int> fatal_signal(const std::set<int>& survived) const;

  /// Waits while its control group is frozen. From then on it dies if taskd does.
  Status begin_commit();
  void cancel_commit() const { die_with_tracer(false); }
  /// It writes that to its standard error, or else to its terminal. It must not run afterwards.
  void complain(const std::string& line);

  /// It gets the signals that were taken, and runs its program unless one of them ends it. False if
  /// it is still traced, and dies with this thread.
  bool release();
  void end_with(int wait_status);

 private:
  explicit StandIn(pid_t pid) : process_(pid) {}
  Result<long> call(long number, const FreshProcess::Arguments& arguments = {});
  Status call_in_witness(long number, const FreshProcess::Arguments& arguments = {});
  Status remove_witness();
  bool is_ready_for_output(int fd);
  void die_with_tracer(bool dies) const;

  FreshProcess process_;
  std::optional<ParkedExec> parked_;
  std::optional<FreshProcess> witness_;
  std::multiset<int> witnessed_;  // taken from the witness, and not yet from the process
  std::vector<wire::Signal> taken_;
  std::vector<int> dequeued_;  // by injected calls, and not yet taken
  const wire::Start* start_ = nullptr;
  int ending_signal_ = 0;
  int stop_signal_ = 0;  // for whose delivery it has stopped
  bool is_intact_ = true;
};

}  // namespace drover::tasks
