// Which of this node's jobs should run where. Pure: the time, the nodes and the jobs are given.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "common/result.h"
#include "loadd/node_vector.h"
#include "loadd/placement/job_reservations.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/measured_costs.h"
#include "loadd/placement/open_nodes.h"
#include "loadd/placement/settings.h"

namespace drover {

/// A move to order now.
struct MoveOrder {
  pid_t pid = 0;
  std::string target;    ///< a node's name, or "home"
  Why why;               ///< its words are for the history
  bool at_once = false;  ///< it is not to run on its node while its memory is sent
  bool at_exec = false;
  bool cancels = false;  ///< instead, the move that is under way is to be given up
};

/// What a process that does not run yet asks for.
struct WantedPlace {
  std::uint64_t memory_bytes = 0;
  std::vector<std::string> only_nodes;  ///< empty: any
  std::optional<CpuLevel> level{};      ///< nothing: the default
  uid_t uid = 0;
  std::uint32_t cpus = 0;  ///< mosrun -c
  pid_t pid = 0;           ///< under which its CPUs and memory are reserved
  std::string not_on{};    ///< a node that is kept for an earlier job of the queue

  Resources resources() const {
    return {static_cast<double>(cpus), static_cast<double>(memory_bytes)};
  }
};

/// Decides for the jobs whose home this node is, wherever they run. It remembers what it has
/// ordered until the nodes' vectors show it, so that the same room is not given away twice.
/// docs/internals/placement.md has the rules and their reasons.
///
/// `nodes` has to have this node itself, with a fresh vector: its flags (stay) and
/// CPU features are taken from there.
class Balancer {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// `seed` is for the choice among equally good nodes: different on every node.
  Balancer(HomeNode home, PlacementSettings settings, std::uint64_t seed);
  ~Balancer();
  Balancer(Balancer&&) noexcept;
  Balancer& operator=(Balancer&&) noexcept;

  /// The moves to order now. To be called about every `balance-period` seconds; each order has to
  /// be followed by `move_ended`.
  std::vector<MoveOrder> decide(TimePoint now, const std::vector<KnownNode>& nodes,
                                const std::vector<JobFigures>& jobs);

  /// The same in between, of `jobs` whose CPU time has not been measured again. Only those are
  /// moved that are at home: young ones that compute or whose programs have taken long before,
  /// and those that a call has forced there; and those whose stay loses.
  std::vector<MoveOrder> decide_for_started(TimePoint now, const std::vector<KnownNode>& nodes,
                                            const std::vector<JobFigures>& jobs);

  /// Where a process at home is to go that has just executed a program which computes, if
  /// anywhere. Either way it counts from now on, so that the next one of a burst goes elsewhere.
  /// An order has to be followed by `move_ended`.
  std::optional<MoveOrder> place_at_exec(TimePoint now, const std::vector<KnownNode>& nodes,
                                         const JobFigures& job);

  /// Where a process at home, of the last `jobs`, is to go whose user wants all that its job starts
  /// placed: to `run_on`, or if that is empty where it costs least. What is to go has to be
  /// followed by `move_ended`.
  std::optional<std::string> place_started(TimePoint now, const std::vector<KnownNode>& nodes,
                                           const JobFigures& job, const std::string& run_on);

  /// Where it is told what moves and calls have cost.
  MeasuredCosts& costs();
  /// As in LoadView.
  void take_tasks(const google::protobuf::Map<std::string, std::uint32_t>& tasks);
  /// What each further task would cost on each node. `tasks`: the link's load by those that run.
  local::Slots slots(TimePoint now, const std::vector<KnownNode>& nodes, const LinkLoad& tasks);

  /// How an ordered move ended. One that was refused is not tried again at once.
  void move_ended(TimePoint now, pid_t pid, const Status& outcome);

  /// The best node for a new process, which may be this one; an error if none of those wanted can
  /// take it. `about_to_start`: it counts as running there, so that the next is sent elsewhere.
  Result<std::string> best_node(TimePoint now, const std::vector<KnownNode>& nodes,
                                const WantedPlace& wanted, bool about_to_start);

  /// The same for a queued job: an error, too, if no node has room to run it at full speed.
  Result<std::string> free_node(TimePoint now, const std::vector<KnownNode>& nodes,
                                const WantedPlace& wanted);
  /// The node that is closest to having room for a queued job, of those that will have it once
  /// other queued jobs have ended; empty if there is none.
  std::string node_to_keep(const std::vector<KnownNode>& nodes, const WantedPlace& wanted) const;
  /// What this node's jobs have reserved on it.
  JobReservations::Totals reserved_at_home() const;
  /// Whether `best_node` and `free_node` pass over nodes for this user that they would give to
  /// others.
  bool avoids_nodes_for(uid_t uid) const;
  /// The process `pid` counts as running on `node`, until it is seen there or has ended.
  void reserve(TimePoint now, const std::string& node, const WantedPlace& wanted, pid_t pid);
  /// Its place is free at once.
  void job_ended(TimePoint now, pid_t pid);
  /// The same for all jobs that do not exist any more.
  void forget_ended(TimePoint now, const std::function<bool(pid_t)>& exists);

  /// Why the job stays or goes, with all nodes and their costs, best first.
  local::Explanation explain(TimePoint now, const std::vector<KnownNode>& nodes,
                             const std::vector<JobFigures>& jobs, pid_t pid) const;

  /// For the reports of jobs: the CPUs, and why those stay that compute at home while it is
  /// crowded.
  local::TellPlacement placement(TimePoint now, const std::vector<KnownNode>& nodes,
                                 const std::vector<JobFigures>& jobs) const;

  /// Why jobs of this node at the default level do not go to each of `nodes`, whatever their other
  /// needs; empty where they may.
  std::vector<std::string> why_not(const std::vector<KnownNode>& nodes) const;

  PlacementSettings& settings();
  const PlacementSettings& settings() const;
  /// Whether this node's jobs are to go wherever possible.
  void spare_home(bool spare);
  /// That of this node's CPU, and that at which mosrun starts jobs by default.
  void set_levels(CpuLevel own, CpuLevel usual);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace drover
