// Finds RDRAND and RDSEED in a program's code, for InstructionTraps. It goes by their bytes alone
// (Intel SDM vol. 2B): a site that is none wastes a breakpoint, and does no other harm.
#pragma once

#include <optional>

#include "migrate/guest/code/mapped_code.h"
#include "remote-syscall/guest/body/instruction_traps.h"

namespace drover {

/// Only the first few. Nothing if the code cannot be read, or exceeds 1 GiB: the supervisor would
/// be silent for too long. `cache` may be null.
std::optional<std::vector<RandomSite>> find_random_sites(const MappedCode& code,
                                                         ContentSource* cache);

/// Whether executable memory that is no copy of a file has such a site, or is too large to be
/// searched often.
bool may_have_generated_sites(const ForeignMemory& memory);

}  // namespace drover
