// Placement computes in seconds, which messages give in nanoseconds and clocks as durations.
#pragma once

#include <chrono>
#include <cstdint>

namespace drover {

inline double seconds_of_ns(std::uint64_t ns) { return static_cast<double>(ns) / 1e9; }
inline double seconds_of(std::chrono::duration<double> time) { return time.count(); }

}  // namespace drover
