// Nodes that run on one CPU each. The kernel hands a quota out to CPUs in slices of 5 ms (its
// scheduler/sched-bwc.rst), so of a small node that spans two, one takes all and the other stands
// still: each wake-up between them then takes a whole period.
#pragma once

#include <vector>

#include "common/result.h"

namespace drover::moslab {

/// One for each node, of those on which the caller may run.
Result<std::vector<int>> cpus_in_turn(int nodes);

/// For the calling thread, and all that it starts.
Status pin_to(int cpu);

}  // namespace drover::moslab
