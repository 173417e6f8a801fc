// The server of a task-host parses what a home and its tasks send. This takes from it the system
// calls that it does not need.
#pragma once

#include "common/result.h"

namespace drover::tasks {

/// From now on the caller, which has one thread, can use its descriptors, make pipes, terminals and
/// files in memory, and start threads. It can start no process, signal no other, connect nowhere
/// and map no code: such calls fail with EPERM.
Status confine_server();

}  // namespace drover::tasks
