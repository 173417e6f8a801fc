// The part of mosctl expel that concerns virtual machines.
#pragma once

#include <string>
#include <vector>

#include "common/config.h"

namespace drover::mosctl {

/// Waits until vmbalanced has emptied this draining node of the VMs that it may move, and prints
/// those that it may not. Fails if nothing moves any more, or if a VM stays that a mistaken entry
/// of `vm` may have meant. Returns at once unless this is a host with `vm-balancing = on`, by the
/// configuration or by the vmbalanced that runs.
Status await_vm_drain(const Options& options);

/// The nodes that `vm-host` names.
std::vector<std::string> vm_host_names(const Options& options);
/// Also if `vm-host` is missing: any node may have been meant.
bool is_vm_host(const Options& options);

}  // namespace drover::mosctl
