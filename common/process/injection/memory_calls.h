// The calls that change another process's mappings.
#pragma once

#include <sys/mman.h>
#include <sys/syscall.h>

#include "common/process/injection/injection.h"

namespace drover {

inline InjectedCall call_to_unmap(ForeignRange range) {
  return {"munmap", SYS_munmap, {range.start.value(), range.size()}};
}

/// MREMAP_DONTUNMAP needs Linux 5.7, and for files 5.13 (mremap(2)).
inline InjectedCall call_to_move(ForeignRange from, ForeignAddress to, std::uint64_t flags = 0) {
  flags |= MREMAP_MAYMOVE | MREMAP_FIXED;
  return {"mremap", SYS_mremap, {from.start.value(), from.size(), from.size(), flags, to.value()}};
}

inline InjectedCall call_to_allow(ForeignRange range, std::uint64_t protection) {
  return {"mprotect", SYS_mprotect, {range.start.value(), range.size(), protection}};
}

inline InjectedCall call_to_advise(ForeignRange range, std::uint64_t advice) {
  return {"madvise", SYS_madvise, {range.start.value(), range.size(), advice}};
}

}  // namespace drover
