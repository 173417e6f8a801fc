// What CRIU would dump without an error, and not restore (from its source, 4.1.1 and 4.2).
//
// - Guard regions (MADV_GUARD_INSTALL) are known to it from 4.2 on (criu/mem.c).
// - No version has a place for the registers of AMX (images/core-x86.proto).
// - Before 4.2 memory with MAP_DROPPABLE becomes ordinary memory that is wiped on fork
//   (criu/proc_parse.c). That is no obstacle: the kernel may drop such pages, and need not.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "common/result.h"

namespace drover::checkpoint {

/// For a CRIU before 4.2. The processes stand still.
Status check_guard_regions(const std::vector<pid_t>& processes);
/// `images`: the directory of a dump.
Status check_registers(const std::string& images);

}  // namespace drover::checkpoint
