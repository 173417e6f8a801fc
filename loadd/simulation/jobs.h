// `loadd --simulate-jobs`: scenarios for the simulator, held against their bars.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "common/result.h"

namespace drover {

/// The names of the scenarios with what happens in them, in a line each.
std::vector<std::pair<std::string, std::string>> job_scenarios();

/// Runs the scenario of that name, or all if it is empty. The answer has an object for each:
/// `scenario`, `what`, and `figures`, each with `name`, `value` and, where there is one, the bar
/// (`at_most` or `at_least`) and whether it `holds`. The same seed gives the same figures.
Result<nlohmann::json> simulate_jobs(const std::string& scenario, std::uint64_t seed);

}  // namespace drover
