// Which nodes may take jobs of this one at all, whatever these need.
#pragma once

#include <string>
#include <vector>

#include "common/reason.h"
#include "loadd/node_vector.h"
#include "loadd/placement/settings.h"

namespace drover {

/// The node whose jobs are placed.
struct HomeNode {
  std::string name;
  std::vector<std::string> send_zones;   ///< that its jobs may go to
  bool spare = false;                    ///< they are to go wherever possible (mosctl spare)
  CpuLevel level = CpuLevel::kV1;        ///< of its CPU
  CpuLevel usual_level = CpuLevel::kV1;  ///< that mosrun starts them at by default
};

/// Why no job of `home` goes to `node`; empty if they may. `own` is what home says about itself.
Why why_closed(const HomeNode& home, const NodeVector& own, const KnownNode& node,
               const PlacementSettings& settings);

/// Whether what the node has said is fresh enough to judge by it the jobs that are there. One that
/// is silent for a while gets no new jobs, and loses none.
bool believed(const KnownNode& node, const PlacementSettings& settings);

}  // namespace drover
