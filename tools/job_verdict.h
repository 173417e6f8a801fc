// The head of a job's report: how much of the cluster it has used, what it has gained, and where
// the rest has gone.
#pragma once

#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "tools/table.h"

namespace drover {

/// Empty if nothing is known.
std::string verdict_in_words(const local::JobReport& report);
/// Those of `unused` that are worth a line.
std::vector<local::JobReport::Stay> notable_losses(const local::JobReport& report);
std::string loss_in_words(const local::JobReport& report, const local::JobReport::Stay& loss);
Json verdict_as_json(const local::JobReport& report);

bool has_estimate(const local::JobReport& report);
std::string time_in_words(std::uint64_t ns);

}  // namespace drover
