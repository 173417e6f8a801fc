// Which process leaves a node whose memory is about to run out.
#pragma once

#include <span>

#include "loadd/placement/decision.h"

namespace drover {

/// Whether some of `jobs`, which are those on that node, have to leave it.
bool needs_memory_relief(const Place& place, std::span<const MovableJob* const> jobs,
                         const PlacementSettings& settings);

/// The smallest of them that frees enough and can go elsewhere, or else the largest. Null if none
/// can, or if the node has its reserve again.
const MovableJob* next_to_free_memory(const Place& place, std::span<const MovableJob* const> jobs,
                                      Chooser& chooser, const PlacementSettings& settings);

}  // namespace drover
