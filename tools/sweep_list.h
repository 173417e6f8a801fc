// The sweeps (mosrun -S) of this node, for mosps.
#pragma once

#include <span>
#include <vector>

#include "common/local/local.pb.h"
#include "tools/table.h"

namespace drover {

struct ListedSweep {
  pid_t pid = 0;
  uid_t uid = 0;
  local::Sweep state;
};

/// Asks those of `jobs` that are sweeps. `queue` tells why their next lines wait.
std::vector<ListedSweep> ask_sweeps(std::span<const local::Job> jobs,
                                    std::span<const local::Queued> queue);

Json sweeps_as_json(std::span<const ListedSweep> sweeps);
/// A table, and below it a line for each sweep whose next line waits.
std::string sweeps_as_text(std::span<const ListedSweep> sweeps);

}  // namespace drover
