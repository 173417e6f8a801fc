// How many CPUs of a node count for a user's workers, for mosnproc and mosrun --wide.
#pragma once

#include <algorithm>
#include <cmath>

#include "common/local/local.pb.h"

namespace drover {

/// 0 if this node's jobs cannot go there. A node with a part of a CPU counts as one: the queue
/// gives it one job, too.
inline long usable_cpus(const local::Node& node) {
  constexpr double kRounding = 0.01, kMostOfOneNode = 65536;
  if (!node.self() && !node.why_not().empty()) return 0;
  return std::max(1L, std::lround(std::floor(std::min(kMostOfOneNode, node.cpus() + kRounding))));
}

}  // namespace drover
