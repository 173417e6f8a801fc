// For a thread that serves others: it runs briefly and often, and a process waits each time.
//
// A low nice value gives it a larger share, but under EEVDF it may still wait for each thread that
// computes to use up its time slice. Since Linux 6.12 one that asks for a shorter slice is chosen
// sooner, and may preempt when it wakes (the kernel's scheduler/sched-eevdf.rst, and PREEMPT_SHORT
// in kernel/sched/features.h). That takes no privilege, since its share stays the same.
#pragma once

#include <sys/types.h>

#include <chrono>

namespace drover {

/// The least that the kernel grants (sched_setattr(2), sched_runtime).
inline constexpr std::chrono::microseconds kShortSlice{100};

/// For the calling thread, and the threads and processes that it starts afterwards. Nothing changes
/// on an older kernel, or under another policy than SCHED_OTHER.
void ask_for_short_slice();
/// Of any thread of this user; 0 is the default. Gives the slice that it had, or 0 if nothing has
/// changed.
std::chrono::nanoseconds set_slice(pid_t tid, std::chrono::nanoseconds slice);

}  // namespace drover
