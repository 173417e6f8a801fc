// What keeps a machine from being a personal node, and what its administrator can do about it.
// Nothing is worked around.
#pragma once

#include <string>

#include "common/result.h"

namespace drover::borrow {

/// For any node: the user, the kernel's version, and the right to trace.
Status check_node();
/// For one that is to take guests.
Status check_host();
/// Why it can take no tasks; empty if it can.
std::string obstacle_to_tasks();

}  // namespace drover::borrow
