// What vmbalanced publishes, for programs.
#pragma once

#include "common/local/vms.pb.h"
#include "tools/table.h"

namespace drover {

Json vm_move_json(const local::VmMove& move);
Json vm_status_json(const local::VmStatus& status);

}  // namespace drover
