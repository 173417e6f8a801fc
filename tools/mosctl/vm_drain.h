// The part of mosctl expel that concerns virtual machines.
#pragma once

#include "common/config.h"

namespace drover::mosctl {

/// Waits until vmbalanced has emptied this draining node of the VMs that it may move; fails if
/// nothing moves any more. Returns at once unless this is a host with `vm-balancing = on`.
Status await_vm_drain(const Options& options);

}  // namespace drover::mosctl
