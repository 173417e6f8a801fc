// The daemons of a home, around the Scheduler and the TaskSlots that the real ones have.
#pragma once

#include <deque>
#include <map>

#include "common/placement/task_slots.h"
#include "loadd/scheduler.h"
#include "loadd/simulation/replay_world.h"

namespace drover {

class ReplayedHome {
 public:
  struct Outcome {
    double seconds = 0;
    int moves = 0;
    int tasks = 0;  ///< that were committed
  };

  ReplayedHome(const ReplayCluster& cluster, const PlacementSettings& settings, std::uint64_t seed);

  /// Runs so many jobs of the trace at once. Nodes and records keep what earlier runs have left.
  /// An error if they do not end, as when a piece waits for more pieces than there are.
  Result<Outcome> run(const Trace& trace, int copies);

 private:
  using Process = ReplayWorld::Process;
  /// What taskd knows of a command.
  struct Command {
    ProgramKey key;
    double began = 0;
    bool is_ordinary = false;
    bool is_recipe = false;
  };

  void step();
  void start(Process process, const Trace& trace);
  void end(const Process& process);
  void each_period();
  void execute(const Scheduler::Orders& orders);
  void end_move(Process& process, bool is_cancelled);
  void judge_task(Process& process);
  void end_task(const Process& process, TaskAccounts::End end);
  TaskWish wish_of(const Process& process) const;
  local::JobList list();
  local::Job describe(const Process& process) const;
  Process* find(pid_t pid);
  double now() const { return static_cast<double>(steps_) * ReplayWorld::kStep; }
  Scheduler::TimePoint clock() const;

  ReplayWorld world_;
  double round_trip_;
  std::deque<Process> processes_;  // that exist
  Scheduler scheduler_;
  ProgramRecords task_records_;
  TaskAccounts task_accounts_{task_records_};
  TaskSlots slots_;
  std::map<pid_t, Command> commands_;
  std::map<pid_t, MoveOrder> orders_;
  std::vector<KnownNode> nodes_, next_nodes_;
  local::JobList ended_;  // since the last list
  double last_start_ = 0;
  std::uint64_t steps_ = 0;
  pid_t next_pid_ = 1;
  Outcome outcome_;
};

}  // namespace drover
