// What a Balancer remembers, shared by its parts: decisions (balancer.cpp, round.cpp), their
// explanation (explain.cpp), and places for new jobs (start_places.cpp).
#pragma once

#include <map>
#include <random>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/placement/balancer.h"
#include "loadd/placement/chooser.h"
#include "loadd/placement/load_view.h"
#include "loadd/placement/measured_costs.h"
#include "loadd/placement/move_budget.h"
#include "loadd/placement/refusals.h"
#include "loadd/placement/round.h"

namespace drover {

struct Balancer::State {
  struct Ordered {
    uid_t uid;
    std::string target;
    TimePoint when;
    bool may_cancel = false;  ///< it leaves home only for what it would gain
    bool is_cancelled = false;
  };

  State(HomeNode home_node, PlacementSettings tuned, std::uint64_t seed)
      : home(std::move(home_node)), settings(tuned), view(home.name, settings), random(seed) {}

  /// Compares the nodes as they are known now.
  Chooser chooser(const std::vector<KnownNode>& nodes) const;
  Needs needs(TimePoint now, const JobFigures& job) const;
  /// The moves of those of the jobs, which the view has, that are judged now.
  std::vector<MoveOrder> decide(TimePoint now, const std::vector<KnownNode>& nodes,
                                const std::vector<JobFigures>& jobs, bool is_between_rounds);
  /// The cheapest other node for a process that would share `home` with what that has, if the move
  /// pays.
  const Place* better_than_home(TimePoint now, Chooser& chooser, Place& at_home,
                                const JobFigures& job);
  /// Gives up moves that wait for the link while home has a CPU free.
  std::vector<MoveOrder> cancel_held_up(TimePoint now, Chooser& chooser,
                                        const std::vector<JobFigures>& jobs);
  /// Home as it is for a program that has just been executed, which it does not have yet.
  Place home_at_exec(Place place, double threads_of_jobs) const;
  Demand demand_of(const JobFigures& job, Chooser& chooser) const;
  MovableJob situation_of(TimePoint now, const JobFigures& job, Chooser& chooser) const;
  double misplaced_for(pid_t pid) const;
  bool may_order(pid_t pid) const;
  void note_order(TimePoint now, const JobFigures& job, const Place& from, const Place& target);
  Result<std::string> choose(TimePoint now, const std::vector<KnownNode>& nodes,
                             const WantedPlace& wanted, bool only_free);
  /// Why the queue has to wait for jobs that it has started before, or empty.
  std::string why_queue_waits(Chooser& chooser, const WantedPlace& wanted) const;

  HomeNode home;
  PlacementSettings settings;
  LoadView view;
  Refusals refusals;
  std::unordered_map<pid_t, Ordered> orders;  ///< that have not ended
  MoveBudget budget{settings};
  std::unordered_map<pid_t, double> misplaced;  ///< as in Chooser::Step
  LinkLoad moved_load, task_load;
  /// By user, the nodes that lack an instruction of one of the jobs. What is about to start is
  /// likely to be the same program, and would leave such a node free for the next, and the next.
  std::map<uid_t, std::set<std::string>> unfit_nodes;
  MeasuredCosts costs;
  std::mt19937_64 random;
};

}  // namespace drover
