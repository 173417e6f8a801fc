// What a Balancer remembers, shared by its parts: decisions (balancer.cpp, round.cpp) and their
// explanation (explain.cpp).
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
  };

  State(HomeNode home_node, PlacementSettings tuned, std::uint64_t seed)
      : home(std::move(home_node)), settings(tuned), view(home.name), random(seed) {}

  /// Compares the nodes as they are known now.
  Chooser chooser(const std::vector<KnownNode>& nodes) const;
  Needs needs(TimePoint now, const JobFigures& job) const;
  /// The moves of those of the jobs, which the view has, that are judged now.
  std::vector<MoveOrder> decide(TimePoint now, const std::vector<KnownNode>& nodes,
                                const std::vector<JobFigures>& jobs, bool is_between_rounds);
  /// The cheapest other node for a process that would share `home` with what that has, if the move
  /// pays.
  const Place* better_than_home(TimePoint now, Chooser& chooser, const Place& at_home,
                                const JobFigures& job);
  /// These two once in each period.
  void note_speeds(Chooser& chooser);
  void note_misplaced(const std::vector<MovableJob>& jobs, Chooser& chooser);
  Demand demand_of(const JobFigures& job) const;
  bool may_order(pid_t pid) const;
  void note_order(TimePoint now, const JobFigures& job, const std::string& target);
  Result<std::string> choose(TimePoint now, const std::vector<KnownNode>& nodes,
                             const WantedPlace& wanted, bool only_free);
  /// Why the job, which is `here`, stays or goes, in a sentence without its subject.
  std::string verdict(TimePoint now, const JobFigures& job, const Demand& demand,
                      const Needs& needs, Chooser& chooser, const Place* here) const;

  HomeNode home;
  PlacementSettings settings;
  LoadView view;
  Refusals refusals;
  std::unordered_map<pid_t, Ordered> orders;  ///< that have not ended
  MoveBudget budget{settings};
  std::unordered_map<pid_t, double> misplaced;  ///< Demand::misplaced_seconds, of large jobs
  /// By user, the nodes that lack an instruction of one of the jobs. What is about to start is
  /// likely to be the same program, and would leave such a node free for the next, and the next.
  std::map<uid_t, std::set<std::string>> unfit_nodes;
  MeasuredCosts costs;
  StayAccounts accounts;
  std::mt19937_64 random;
};

}  // namespace drover
