// The body's seccomp filter, made from the system call table.
#pragma once

#include <linux/filter.h>

#include <cstdint>
#include <span>
#include <vector>

#include "common/foreign_address.h"

namespace drover {

/// The filter of the process `pid` (as it sees itself): SECCOMP_RET_ALLOW for what the table
/// calls local, SECCOMP_RET_USER_NOTIF for everything else: other classes, unknown numbers,
/// x32 and 32-bit calls. Where `ours` is the instruction pointer, clone3(2) and close(2) are
/// allowed too: those the guest makes the body execute. See
/// Documentation/userspace-api/seccomp_filter.rst.
/// `has_memory_at_home` (memory_access.h): nor is what might be about that memory.
/// `file_mappings`, in order: nor is an mremap(2) that might be about one of these, which includes
/// shared memory. The body has only as much of a file as was mapped, so these do not change away.
std::vector<sock_filter> build_filter(std::int32_t pid, ForeignAddress ours,
                                      bool has_memory_at_home = false,
                                      std::span<const ForeignRange> file_mappings = {});

}  // namespace drover
