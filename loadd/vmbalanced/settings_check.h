// vmbalanced --check: the settings, held against what libvirt has on the hosts.
#pragma once

#include <string>
#include <vector>

#include "loadd/vms/vm_settings.h"

namespace drover {

/// One line for each host that cannot be opened, each entry of `vm` that matches no VM, and each
/// named VM that could never be migrated. Takes kSampleTimeout at most, and may leave threads that
/// are blocked in libvirt.
std::vector<std::string> check_vm_settings(const VmSettings& settings);

}  // namespace drover
