// Threads that come home while their child of vfork(2) still uses the memory. The kernel does not
// know that they have to wait (remote-syscall/home/children/vfork_children.h), so they stay traced
// and stopped for as long, and the move is not over before.
#pragma once

#include <vector>

#include "remote-syscall/home/children/vfork_children.h"

namespace drover {

/// Lets each parent go once its child has executed a program or has ended, and returns when none is
/// left. The children run untraced.
void release_vfork_parents(std::vector<VforkChildren::Family> families);

}  // namespace drover
