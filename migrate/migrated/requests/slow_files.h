// Whether a process reads or writes a file for which there are no shortcuts while it is away.
#pragma once

#include <sys/types.h>

#include <string>

#include "migrate/process_status.h"

namespace drover {

/// The name of an open one whose offset accounts for much of `transfers`; empty if there is none.
/// Asks no file server.
std::string find_slow_file(pid_t pid, const Transfers& transfers);

}  // namespace drover
