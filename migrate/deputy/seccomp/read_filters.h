// How a deputy gets the seccomp filters of its process. To read them takes CAP_SYS_ADMIN
// (ptrace(2), PTRACE_SECCOMP_GET_FILTER), so that is left to seccomp-reader, a program that has no
// contact with other nodes.
#pragma once

#include <sys/types.h>

#include "common/local/socket.h"
#include "migrate/deputy/stopping/leaving_thread.h"
#include "remote-syscall/seccomp/filters.h"

namespace drover {

struct ReadFilters {
  SeccompFilters filters;
  EarlierSleeps sleeps;  ///< that the reading has interrupted
};

/// seccomp-reader's part: stops each thread for a moment. Sends the filters, or why they keep the
/// process at home, once it is no longer traced; or before it finishes a transfer for a thread
/// that stays.
Status send_filters_of(pid_t pid, LocalSocket deputy);

/// The deputy's part.
Result<ReadFilters> receive_filters(LocalSocket reader);

}  // namespace drover
