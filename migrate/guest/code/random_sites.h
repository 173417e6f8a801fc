// Finds RDRAND and RDSEED in a program's code, for InstructionTraps. It goes by their bytes alone
// (Intel SDM vol. 2B): a site that is none wastes a breakpoint, and does no other harm.
#pragma once

#include "common/owned_fd.h"
#include "common/process/memory/foreign_memory.h"
#include "remote-syscall/guest/body/instruction_traps.h"

namespace drover {

/// Bytes of a body that arrives, or of a later mapping. A move pays up to a millisecond for each
/// megabyte. With more, a process is not called protected.
inline constexpr std::uint64_t kMostSearchedCode = 64 << 20;

/// In the part of a file from `offset` on that is mapped at `place`; only the first few. It is not
/// read through the body, whose resident memory it would become.
std::vector<RandomSite> find_random_sites(const OwnedFd& file, std::uint64_t offset,
                                          ForeignRange place);

/// Whether executable memory without a file has such a site, or is too large to be searched often.
bool may_have_generated_sites(const ForeignMemory& memory);

}  // namespace drover
