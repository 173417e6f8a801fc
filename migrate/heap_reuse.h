// How the helpers of migrated keep their heaps.
#pragma once

#include <malloc.h>

namespace drover {

/// For a program with a thread for each task. By default it gets up to eight arenas for each CPU,
/// and each keeps what its threads have freed (mallopt(3)).
inline void use_few_arenas() { ::mallopt(M_ARENA_MAX, 2); }

/// Has buffers of the usual sizes reused: by default each is mapped and unmapped, and its pages
/// fault anew, and a thread's heap grows by a system call for each page (mallopt(3)).
inline void reuse_freed_memory() {
  constexpr int kKeptBytes = 2 << 20;
  ::mallopt(M_ARENA_MAX, 1);
  ::mallopt(M_MMAP_THRESHOLD, kKeptBytes);
  ::mallopt(M_TRIM_THRESHOLD, 2 * kKeptBytes);
}

}  // namespace drover
