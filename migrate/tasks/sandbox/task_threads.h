// What the processes of a task are doing, from its own /proc.
#pragma once

#include <vector>

#include "migrate/tasks/task.h"

namespace drover::tasks {

/// Without init.
std::vector<pid_t> task_processes();
/// Of all processes that init has waited for.
std::uint64_t reaped_cpu_ns();
/// Of that, in the kernel.
std::uint64_t reaped_system_ns();
/// The resident size of the largest of those (getrusage(2)).
std::uint64_t reaped_peak_bytes();
/// All but Sample::traced_calls.
wire::Sample sample_threads();

}  // namespace drover::tasks
