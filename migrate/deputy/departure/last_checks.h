// What can keep a process at home once all its threads are stopped. Each error says why.
#pragma once

#include <list>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "migrate/deputy/stopping/leaving_thread.h"
#include "migrate/order.pb.h"
#include "remote-syscall/seccomp/filters.h"

namespace drover {

/// migrated has seen no objection, and `filters` have been read, but the process has been running
/// since.
Status check_may_leave(const std::list<LeavingThread>& threads, const order::Outbound& order,
                       const SeccompFilters& filters);

/// What of that can be told while it runs, before anything is paid for the move.
Status check_running_threads(pid_t pid);

/// If the signal of a CPU-time timer may be pending, the queues have to be read while the process
/// stands still. The kernel takes quadratic time for that, so they must not be long.
Status check_signal_queues(pid_t pid);

/// /proc does not show whether a container's root protects its memory.
Status check_dumpable_in_container(Injection& injection, pid_t pid);

/// If the process were killed while away, those who wait for such a one would wait for ever.
Status check_no_shared_robust_futex(const std::list<LeavingThread>& threads,
                                    const std::vector<MemoryArea>& areas,
                                    const ForeignMemory& memory);

}  // namespace drover
