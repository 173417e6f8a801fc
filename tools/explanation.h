// What loadd says about a job's place.
#pragma once

#include <string>

#include "common/local/local.pb.h"
#include "common/result.h"
#include "tools/table.h"

namespace drover {

/// Why the job stays or goes, with the nodes and their costs, best first.
Result<local::Explanation> explain_job(const std::string& run_dir, int pid);

/// The action, its reason and the figures that have decided.
Json decision_as_json(const local::Explanation& explanation);

}  // namespace drover
