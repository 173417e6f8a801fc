// The simulator: jobs run on a SimulatedWorld, and each node that has jobs places them with the
// real Scheduler. `loadd --replay` gives it recorded workloads, `loadd --simulate-jobs` its
// scenarios.
#pragma once

#include <list>
#include <map>
#include <memory>
#include <random>

#include "loadd/simulation/simulated_home.h"

namespace drover {

class Simulation {
 public:
  struct Submission {
    std::size_t home = 0;
    double start = 0;        ///< seconds since the simulation began
    bool is_placed = false;  ///< by mosrun -b
  };

  Simulation(SimulatedCluster cluster, const PlacementSettings& settings, std::uint64_t seed);
  ~Simulation();
  Simulation(const Simulation&) = delete;
  Simulation& operator=(const Simulation&) = delete;

  /// Nodes and records keep what earlier jobs have left.
  void submit(std::shared_ptr<const Trace> trace, const Submission& submission);
  /// Until all jobs have ended, or else false at that time.
  bool run(double until);

  double now() const { return world_.now(); }
  SimulatedWorld& world() { return world_; }
  const SimulationRecord& record() const { return record_; }

 private:
  class Gossips;
  struct Job {
    std::shared_ptr<const Trace> trace;
    Submission submission;
    pid_t first_pid = 0;
    ReplayedJob run{*trace};
    std::vector<bool> is_born = std::vector<bool>(trace->processes.size());
  };

  void advance_jobs();
  void start_processes(Job& job);
  void step();
  void tell_all_nodes();

  PlacementSettings settings_;
  std::uint64_t seed_;
  SimulatedWorld world_;
  SimulationRecord record_;
  std::map<std::size_t, SimulatedHome> homes_;
  std::list<Job> jobs_;  // that have not ended
  pid_t next_pid_ = 1;
  std::unique_ptr<Gossips> gossips_;
  std::vector<KnownNode> told_;  // without gossip: what arrives in the next period
};

}  // namespace drover
