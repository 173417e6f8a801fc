// borrowd on a borrowed host. Its standard streams lead to home, and are its lifeline: when they
// end or go silent, its guests leave if they can, and everything of the node goes.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>

#include "common/result.h"

namespace drover::borrow {

/// `time_left`: of its Slurm allocation, if that is not home's. Returns when the node has gone.
Status run_host(std::uint16_t home_port, std::optional<std::chrono::seconds> time_left);

/// As squeue(1) prints it: [[DAYS-]HOURS:]MINUTES:SECONDS. Nothing for UNLIMITED and the like.
std::optional<std::chrono::seconds> parse_time_left(std::string_view text);

}  // namespace drover::borrow
