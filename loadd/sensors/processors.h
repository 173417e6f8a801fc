// What the machine's CPUs did, as the kernel sums it up for all of them.
#pragma once

#include <chrono>
#include <optional>
#include <vector>

#include "common/result.h"
#include "loadd/sensors/kernel_files.h"

namespace drover {

/// The machine's CPUs in the time between two looks at them.
struct ProcessorUse {
  double online = 0;              ///< CPUs
  bool is_part = false;           ///< the machine has others, which do not count
  double running = 0;             ///< of these, on average
  double stolen = 0;              ///< of these, taken by the host while they had something to run
  std::optional<double> waiting;  ///< threads that waited for one; not every kernel sums that up
};

/// Reads /proc/stat and /proc/schedstat (Documentation/scheduler/sched-stats.rst). Running threads
/// are taken from the former: the latter learns of them when they leave their CPU, which one that
/// computes alone does not do for seconds.
class Processors {
 public:
  explicit Processors(const KernelFiles& files) : files_(files) {}

  /// Since the last call, `passed` ago. Fails if there is no /proc/stat. `only` are the numbers of
  /// the CPUs that count, in order; if it is empty, all do.
  Result<ProcessorUse> measure(std::chrono::nanoseconds passed, const std::vector<int>& only);

 private:
  std::optional<double> measure_waiting(double passed_ns, const std::vector<int>& only);

  const KernelFiles& files_;
  Growth idle_;
  Growth steal_;
  Growth delay_;
};

}  // namespace drover
