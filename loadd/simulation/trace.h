// What the processes of a workload have done, whatever their placement, as tests/bench/traces
// records it. All rates are for a second of CPU time.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/result.h"

namespace drover {

struct TracedProcess {
  /// CPU time between two waits for other processes.
  struct Piece {
    std::size_t after = 0;  ///< so many pieces of the whole workload have ended before it
    double cpu_seconds = 0;
  };

  std::string program;
  std::optional<std::size_t> parent;  ///< an earlier one
  bool is_command = false;  ///< a child of make, xargs or the like, with all that it has started
  bool is_in_pool = false;  ///< it takes its work from a queue that it shares with its siblings
  std::vector<Piece> pieces;
  double loading_seconds = 0;  ///< of its CPU time, until it has mapped all its libraries
  double growing_seconds = 0;  ///< until it has all its memory
  double threads = 1;
  double memory_bytes = 0;
  double mapped_bytes = 0;   ///< the sizes of the files that it maps
  double library_bytes = 0;  ///< of those, the code
  double transfers = 0;      ///< reads and writes
  double bytes = 0;          ///< of those
  double round_trips = 0;    ///< that it makes when it has been moved
  double task_bytes = 0;     ///< that cross the link when it is a task
};

struct Trace {
  static constexpr std::size_t kMostBytes = 16 << 20;

  /// From its JSON text.
  static Result<Trace> parse(std::string_view text);

  std::vector<TracedProcess> processes;
};

}  // namespace drover
