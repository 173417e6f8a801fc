// Whether the memory of a running process would keep it at home, without an attempt to move it.
#pragma once

#include <sys/types.h>

#include "common/reason.h"

namespace drover {

/// Empty if nothing is known against a move. It reads the mappings of the process, and of others if
/// it has shared memory, so it blocks while one of them holds the lock of its address space.
Why objection_of_memory(pid_t pid);

}  // namespace drover
