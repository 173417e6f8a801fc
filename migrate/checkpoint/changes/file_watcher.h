// The process that writes the change logs (change_log.h) of all jobs of one user. There is not one
// for each job, because the kernel reports every write on the machine to each watcher. It needs no
// daemon, and exits after the last of its jobs.
#pragma once

#include <string>

#include "common/local/socket.h"
#include "common/result.h"
#include "migrate/checkpoint/rights/identity.h"

namespace drover::checkpoint {

/// For a process of root's. Serves `first`, and whoever connects at `socket_path`. Each is greeted
/// with a WatchAnswer, and the watcher stays for as long as it is connected.
void run_file_watcher(const JobUser& user, const std::string& socket_path, LocalSocket first);

}  // namespace drover::checkpoint
