// The body's seccomp filter, made from the system call table.
#pragma once

#include <linux/filter.h>

#include <cstdint>
#include <vector>

#include "common/foreign_address.h"

namespace drover {

/// The filter of the process `pid` (as it sees itself): SECCOMP_RET_ALLOW for what the table
/// calls local, SECCOMP_RET_USER_NOTIF for everything else: other classes, unknown numbers,
/// x32 and 32-bit calls. Where `ours` is the instruction pointer, what the guest makes
/// the body execute is allowed too: clone3(2), close(2), recvmsg(2) and mmap(2) of a file. See
/// Documentation/userspace-api/seccomp_filter.rst.
/// `has_memory_at_home` (memory_access.h): nor is what might be about that memory.
/// Nor is mremap(2) ever: the body has only as much of a file as was mapped, and a filter cannot
/// know where the files are that will be mapped later.
std::vector<sock_filter> build_filter(std::int32_t pid, ForeignAddress ours,
                                      bool has_memory_at_home = false);

}  // namespace drover
