// The part of mosctl expel that concerns virtual machines.
#pragma once

#include <string>

#include "common/result.h"

namespace drover::mosctl {

/// Waits until vmbalanced has emptied this draining node of the VMs that it may move; fails if
/// nothing moves any more. Returns at once if it does not run here, or only advises.
Status await_vm_drain(const std::string& run_dir);

}  // namespace drover::mosctl
