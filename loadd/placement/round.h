// One decision about all jobs: who leaves where it is, and where to.
#pragma once

#include <chrono>
#include <random>
#include <string>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/chooser.h"
#include "loadd/placement/move_budget.h"

namespace drover {

/// A job that may be moved.
struct MovableJob {
  const JobFigures* job;
  Place* place;  ///< where it is
  Demand demand;
  Needs needs;
  bool placed_by_user = false;  ///< just now: it is not to be moved for what it would gain
  bool is_unheard = false;      ///< the same, since its node has not told of it yet
  double misplaced = 0;         ///< as in Chooser::Step, with the present period
  /// The round says whether another place is cheaper now, or that it has had no time to tell.
  std::optional<bool> is_misplaced = false;
};

struct PlannedMove {
  const JobFigures* job;
  const Place* target;
  std::string reason;
  bool at_once = false;  ///< as in MoveOrder
  bool is_for_gain = false;
};

/// Plans in this order: jobs leave nodes that send their guests away; then those whose memory is
/// about to run out lose their best candidate; then stays that lose end; then those go that gain by
/// it, the most first.
std::vector<PlannedMove> plan_moves(const PlacementSettings& settings, Chooser& chooser,
                                    std::chrono::duration<double> vectors_age,
                                    std::vector<MovableJob>& jobs, const MoveBudget& budget,
                                    std::mt19937_64& random);

/// Seconds for which that move needs the link.
double link_seconds(const JobFigures& job, const Place& from, const Place& to);

/// Of the vectors that are believed.
std::chrono::duration<double> mean_age(const std::vector<KnownNode>& nodes);

/// Whether a node could run one more thread at full speed.
bool has_room(const Place& place, const PlacementSettings& settings);

}  // namespace drover
