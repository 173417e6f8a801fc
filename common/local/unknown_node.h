// What stands for a node's name when nobody has seen a loss.
#pragma once

namespace drover {

/// As ProcessList.lost_on: a process ended while migrated was not running, and may have been lost.
inline constexpr char kUnknownNode[] = "unknown";

}  // namespace drover
