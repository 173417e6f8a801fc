// `loadd --replay`: how a recorded workload fares on clusters of several kinds.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "common/result.h"

namespace drover {

/// `words` are NAME=VALUE, as for mosctl tune, or cluster=NAME to run only that one. Gives for each
/// cluster the seconds at home alone, on one node with all the CPUs, and of a first and a second
/// run.
Result<nlohmann::json> replay_trace(const std::string& path, const std::vector<std::string>& words,
                                    std::uint64_t seed);

}  // namespace drover
