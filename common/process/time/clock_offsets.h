// The clocks of a process that is in a time namespace (time_namespaces(7)).
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <ctime>

#include "common/result.h"

namespace drover {

struct ClockOffsets {
  std::int64_t monotonic_ns = 0;
  std::int64_t boottime_ns = 0;

  /// Of this process, from the clocks of the first time namespace. None on a kernel without such.
  static Result<ClockOffsets> own();
  /// Of another process, from ours. kUnmovable if it has made a namespace for its children, whose
  /// offsets are then all that /proc shows.
  static Result<ClockOffsets> of(pid_t pid);

  /// What a process with these offsets from us reads now.
  std::chrono::nanoseconds now(clockid_t clock) const;
  /// What sets them when it is written to /proc/PID/timens_offsets.
  std::string lines() const;
};

}  // namespace drover
