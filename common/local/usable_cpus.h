// How many CPUs of a node count for a user's workers, for mosnproc and mosrun --wide.
#pragma once

#include <algorithm>
#include <cmath>

#include "common/local/local.pb.h"

namespace drover {

/// A node with a part of a CPU counts as one: the queue gives it one job, too.
inline long cpus_for_jobs(const local::Node& node) {
  constexpr double kRounding = 0.01, kMostOfOneNode = 65536;
  const double most = node.self() || node.guest_cpus() == 0 ? kMostOfOneNode : node.guest_cpus();
  return std::max(1L, std::lround(std::floor(std::min(most, node.cpus() + kRounding))));
}

/// 0 if this node's jobs cannot go there.
inline long usable_cpus(const local::Node& node) {
  return node.self() || node.why_not().empty() ? cpus_for_jobs(node) : 0;
}

/// In the run directory: their sum, which loadd keeps up to date.
inline constexpr char kUsableCpusFile[] = "/cpus";

}  // namespace drover
