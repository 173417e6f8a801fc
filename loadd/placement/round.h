// One decision about all jobs: who leaves where it is, and where to.
#pragma once

#include <chrono>
#include <random>
#include <string>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/chooser.h"
#include "loadd/placement/move_budget.h"
#include "loadd/placement/stay_accounts.h"

namespace drover {

/// A job that may be moved.
struct MovableJob {
  const JobFigures* job;
  Place* place;  ///< where it is
  Demand demand;
  Needs needs;
  bool placed_by_user = false;  ///< just now: it is not to be moved for what it would gain
  bool is_unheard = false;      ///< the same, since its node has not told of it yet
};

struct PlannedMove {
  const JobFigures* job;
  const Place* target;
  std::string reason;
  bool at_once = false;  ///< as in MoveOrder
};

/// Plans in this order: jobs leave nodes that send their guests away; then those whose memory is
/// about to run out lose their best candidate; then stays that lose end; then those go that gain by
/// it, the most first, and from home only as far as `accounts` allows.
std::vector<PlannedMove> plan_moves(const PlacementSettings& settings, Chooser& chooser,
                                    std::chrono::duration<double> vectors_age,
                                    const std::vector<MovableJob>& jobs, const MoveBudget& budget,
                                    StayAccounts& accounts, std::mt19937_64& random);

/// Of the vectors that are believed.
std::chrono::duration<double> mean_age(const std::vector<KnownNode>& nodes);

/// Whether a node could run one more thread at full speed.
bool has_room(const Place& place, const PlacementSettings& settings);

}  // namespace drover
