// One round over all jobs: the order in which they are decided, and how many may move at once.
#pragma once

#include <chrono>
#include <random>
#include <string>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/decision.h"
#include "loadd/placement/move_budget.h"

namespace drover {

/// A job as a round sees it.
struct JudgedJob : MovableJob {
  /// Whether another place is cheaper now; nothing if the round has had no time to tell.
  std::optional<bool> is_misplaced = false;
};

struct PlannedMove {
  const JobFigures* job;
  const Place* target;
  Why why;
  bool at_once = false;  ///< as in MoveOrder
  bool is_for_gain = false;
};

/// Plans in this order: jobs leave nodes that send their guests away; then those whose memory is
/// about to run out lose their best candidate; then stays that lose end; then those go that gain by
/// it, the most first.
std::vector<PlannedMove> plan_moves(const PlacementSettings& settings, Chooser& chooser,
                                    std::chrono::duration<double> vectors_age,
                                    std::vector<JudgedJob>& jobs, const MoveBudget& budget,
                                    std::mt19937_64& random);

/// Of the vectors that are believed.
std::chrono::duration<double> mean_age(const std::vector<KnownNode>& nodes);

}  // namespace drover
