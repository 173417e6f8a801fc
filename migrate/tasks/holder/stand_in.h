// The process of a task at home. It stays in a ptrace stop before its first instruction, and keeps
// its pid, parent and descriptors. Until the commit it is unchanged, so it simply runs if taskd
// dies.
//
// Signals stay pending in it, where they are looked for. Whether one was sent to its process group
// does not show in its siginfo, so it gets a *witness*: a stopped child in the same group.
//
// The thread that has seized it must exit afterwards: only then does the parent of one that was
// killed learn of that.
#pragma once

#include <optional>

#include "common/process/pidfd.h"
#include "migrate/tasks/fresh_process.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class StandIn {
 public:
  static constexpr std::chrono::seconds kMostPostponement{2};

  /// Does not wait. Nothing if the process has visibly begun to run, or is traced.
  static std::optional<StandIn> seize(pid_t pid);
  /// Waits for its stop. False if it has executed an instruction after all.
  bool is_fresh();
  const FreshProcess& process() const { return process_; }

  /// Does nothing if it has one.
  Status add_witness();
  /// As its task has. It stays there after a discard: its program will ask for the same.
  Status lead_group();
  /// Those that have come since the last time. An error if it has been killed, or is to stop, or
  /// blocks one.
  Result<std::vector<wire::Signal>> take_signals();
  /// Of those that were taken: how many would terminate a process.
  std::uint32_t terminating_signals() const;
  /// Whether one of those is among the signals by which a job is told to end.
  bool is_interrupted() const;
  /// One that waits and would terminate it; SIGKILL if it is dead.
  std::optional<int> fatal_signal(const wire::Start& start) const;

  /// Waits while its control group is frozen. From then on it dies if taskd does.
  Status begin_commit();
  void cancel_commit() const { die_with_tracer(false); }
  /// It writes that to its standard error.
  void complain(const std::string& line);

  /// Its task has run for so long, and has not died of the signals that were taken. So the program
  /// gets them only when it is ready for them again, or has had that time, up to kMostPostponement.
  void postpone_signals(std::chrono::nanoseconds time);
  /// It runs its program, and gets the signals that were taken.
  void release();
  void end_with(int wait_status);

 private:
  explicit StandIn(pid_t pid) : process_(pid) {}
  Result<long> call(long number, const FreshProcess::Arguments& arguments = {});
  Status remove_witness();
  void send_postponed(const Pidfd& process) const;
  void die_with_tracer(bool dies) const;

  FreshProcess process_;
  std::optional<FreshProcess> witness_;
  std::vector<wire::Signal> taken_;
  std::chrono::nanoseconds postponement_{0};
  int stop_signal_ = 0;  // for whose delivery it has stopped
  bool is_intact_ = true;
};

}  // namespace drover::tasks
