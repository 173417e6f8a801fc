// What mosctl check finds wrong with the balancing of VMs. Each fault is one line.
#pragma once

#include <string>
#include <vector>

#include "common/cluster/membership.h"
#include "common/config.h"

namespace drover::mosctl {

/// Hosts that are not on `list`, unless that is null; and on a host, what `vmbalanced --check`
/// prints, since no other program links libvirt. None while vm-balancing is off.
/// `options` are mosctl's.
std::vector<std::string> vm_faults(const Options& options, const Membership* list);

}  // namespace drover::mosctl
