// io_uring(7) in a process that leaves. The kernel may use a ring's buffers at any time, so as a
// rule such a process stays at home. But libuv, and so Node.js, has a ring for each event loop only
// to make several epoll_ctl(2) in one call, and waits for all of them (uv__epoll_ctl_flush() in its
// src/unix/linux.c). Such rings stay in P like other shared memory.
#pragma once

#include <vector>

#include "common/process/memory/foreign_memory.h"
#include "common/process/memory/memory_map.h"

namespace drover {

inline bool is_io_ring(const MemoryArea& area) { return area.name == "anon_inode:[io_uring]"; }

/// For a stopped process with these areas: an error unless its rings are used as libuv's, and idle.
Status check_rings_are_idle(const std::vector<MemoryArea>& areas, const ForeignMemory& memory);

/// An error if the thread is one that the kernel has started for a ring: it can make no call.
Status check_no_ring_worker(pid_t pid, pid_t tid);

}  // namespace drover
