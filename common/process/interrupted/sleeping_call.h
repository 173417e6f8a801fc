// The system call that a thread waits in, without stopping it: proc_pid_syscall(5).
#pragma once

#include <sys/types.h>

#include <chrono>
#include <optional>

#include "common/foreign_address.h"
#include "common/result.h"

namespace drover {

/// The stack pointer of a thread that is about to sleep in a call; null if it sleeps in none. The
/// kernel says only "running" until it does, and we may have taken its CPU just before it could.
/// Nothing if it still runs after `patience`.
Result<std::optional<ForeignAddress>> stack_once_asleep(pid_t tid,
                                                        std::chrono::milliseconds patience);

}  // namespace drover
