// The daemons of a home, around the Scheduler and the TaskSlots that the real ones have.
#pragma once

#include <map>
#include <unordered_map>

#include "common/placement/task_slots.h"
#include "loadd/scheduler.h"
#include "loadd/simulation/simulated_world.h"

namespace drover {

/// What all homes of a simulation have done.
struct SimulationRecord {
  std::vector<double> moves;  ///< the times at which they ended
  int tasks = 0;              ///< that were committed
};

class SimulatedHome {
 public:
  using Process = SimulatedWorld::Process;

  /// `world` and `record` outlive this.
  SimulatedHome(std::size_t node, SimulatedWorld& world, SimulationRecord& record,
                const PlacementSettings& settings, std::uint64_t seed);

  void start(Process process, const Trace& trace);
  /// As mosrun -b does, for a process that has just started.
  void place_on_best_node(pid_t pid);
  void remove_ended();

  /// `nodes`: as this one knows them now.
  void take_period(std::vector<KnownNode> nodes);
  /// Before each step of the world in which no period ends.
  void glance_if_due();
  /// After each step.
  void end_moves();

 private:
  /// What taskd knows of a command.
  struct Command {
    ProgramKey key;
    double began = 0;
    bool is_ordinary = false;
  };

  void try_as_task(Process& process, const Trace& trace);
  void end(const Process& process);
  void execute(const Scheduler::Orders& orders);
  void end_move(Process& process, bool is_cancelled);
  void judge_task(Process& process);
  void end_task(const Process& process, TaskAccounts::End end);
  TaskWish wish_of(const Process& process) const;
  local::JobList list();
  local::Job describe(const Process& process) const;
  double now() const { return world_.now(); }
  Scheduler::TimePoint clock() const;

  std::size_t node_;
  SimulatedWorld& world_;
  SimulationRecord& record_;
  std::list<Process>& processes_ = world_.processes_of(node_);
  std::unordered_map<pid_t, Process*> by_pid_;
  Scheduler scheduler_;
  ProgramRecords task_records_;
  TaskAccounts task_accounts_{task_records_};
  TaskSlots slots_;
  std::map<pid_t, Command> commands_;
  std::map<pid_t, MoveOrder> orders_;
  std::vector<KnownNode> nodes_;
  local::JobList ended_;  // since the last list
  double last_start_ = 0;
};

}  // namespace drover
