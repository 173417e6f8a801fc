// The part of mosctl expel that concerns virtual machines.
#pragma once

#include <functional>

#include "common/config.h"
#include "common/local/vms.pb.h"

namespace drover::mosctl {

/// Where the VMs of a node are to be seen.
struct VmSource {
  bool is_configured = false;  ///< as a host with `vm-balancing = on`
  std::function<Result<local::VmStatus>()> read;
};
/// Those of this node. `options` outlive it.
VmSource own_vms(const Options& options);

/// Waits until vmbalanced has emptied a draining node of the VMs that it may move, and prints
/// those that it may not. Fails if nothing moves any more, or if a VM stays that a mistaken entry
/// of `vm` may have meant. Returns at once unless this is a host with `vm-balancing = on`, by the
/// configuration or by the vmbalanced that runs.
Status await_vm_drain(const VmSource& source);

}  // namespace drover::mosctl
