// What mosctl check finds wrong with this node by itself, whatever the others do. Each fault is one
// line.
#pragma once

#include <string>
#include <vector>

#include "common/cluster/membership.h"
#include "common/config.h"

namespace drover::mosctl {

/// What the daemons would refuse in the configuration file that mosctl's `options` name, and what
/// they would take though it cannot be meant; directories that are read-only or on a full disk;
/// what migrated cannot read or save there; what the kernel lacks; units that do not start; and
/// what keeps VMs from being balanced. `list` is null on a node that has no cluster.
std::vector<std::string> node_faults(const Options& options, const Membership* list);

}  // namespace drover::mosctl
