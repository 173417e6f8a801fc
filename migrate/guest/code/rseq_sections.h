// Whether a program's code may have critical sections of rseq(2). The kernel aborts one only to an
// address that has the thread's signature in front of it (its kernel/rseq.c), so code without those
// four bytes has none.
#pragma once

#include <vector>

#include "common/owned_fd.h"
#include "common/process/memory/foreign_memory.h"
#include "migrate/image/image.h"

namespace drover {

/// Of `size` bytes at `offset`, or as many as the file has.
bool may_have_rseq_sections(const OwnedFd& file, std::uint64_t offset, std::uint64_t size);
/// Of the executable areas of a body, which maps `contents`.
bool may_have_rseq_sections(const std::vector<Area>& areas, const ForeignMemory& memory,
                            const std::vector<OwnedFd>& contents);

}  // namespace drover
