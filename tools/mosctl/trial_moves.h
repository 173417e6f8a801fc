// The only proof that processes can move is to move one, and likewise for tasks.
#pragma once

#include <string>
#include <vector>

#include "common/config.h"
#include "common/result.h"

namespace drover::mosctl {

struct TrialMove {
  Status outcome;
  std::string unprotected_why;  ///< while it was away
  Status task{};                ///< if it has moved
};

/// For each node, in their order: starts cat(1) as a job of the user nobody, moves it there and
/// home again, and has it copy a line in each place. Then has a shell run true(1) there as a task.
/// The caller is root.
std::vector<TrialMove> try_moves(const Options& options, const std::vector<std::string>& nodes);

}  // namespace drover::mosctl
