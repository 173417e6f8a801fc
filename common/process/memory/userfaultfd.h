// A userfaultfd(2) for the memory of another process, which only that process can make.
#pragma once

#include <sys/types.h>

#include <cstdint>

#include "common/owned_fd.h"
#include "common/process/injection/injection.h"

namespace drover {

/// A descriptor of ours for one of the process's (pidfd_getfd(2)).
Result<OwnedFd> get_descriptor(pid_t pid, std::uint64_t number);

/// The kind that needs no privilege: a fault of the kernel's, or of another process, that would
/// have to wait is an error. It does not block, and the process keeps no descriptor.
Result<OwnedFd> make_user_mode_userfaultfd(Injection& injection, pid_t pid);

}  // namespace drover
