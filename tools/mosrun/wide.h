// mosrun --wide: the job's programs are told the CPUs of the cluster, by what is in tools/wide.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "tools/mosrun/start.h"

namespace drover::mosrun {

/// The workers that `nodes` have CPUs for, and memory if the job names its need. At least one.
long count_workers(const JobRequest& job, const std::vector<local::Node>& nodes);

/// Changes the environment of this process. Without `count` it asks loadd, and if that does not
/// answer it says so and changes nothing. `programs`: wide-programs of drover.conf(5). If the
/// job `is_shell`, a count that is simply the cluster's is renewed for each of its commands.
Status widen(const JobRequest& job, std::optional<long> count, const std::string& programs,
             bool is_shell);
/// The same for a job within a wide one, which is not to be wide.
void narrow();
bool is_wide();

}  // namespace drover::mosrun
