// The robust futexes that a thread holds, which the kernel frees for others when it ends
// (get_robust_list(2); Documentation/locking/robust-futex-ABI.rst).
#pragma once

#include <sys/types.h>

#include <vector>

#include "common/process/memory/foreign_memory.h"

namespace drover {

/// Whether a thread that does not run holds one in `ranges`, or is about to take or release one.
bool holds_robust_futex_in(const std::vector<ForeignRange>& ranges, pid_t tid,
                           const ForeignMemory& memory);

}  // namespace drover
