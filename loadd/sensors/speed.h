// How fast one CPU of this machine computes.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <functional>
#include <optional>
#include <string>

#include "loadd/sensors/kernel_files.h"

namespace drover {

/// Measures it in some 20 ms of CPU time: integer and floating point arithmetic of one thread, on
/// `cpu` if it may run there. 1 is a server's CPU of the early 2020s.
double measure_speed(int cpu);

/// What was measured before and kept in the file at `cache_path`, if that was in this boot and with
/// this model of CPU; else it is measured, and kept. An empty path: always measured.
double kept_speed(const KernelFiles& files, const std::string& cache_path, int cpu);

/// The best of the last few measurements. The first is taken at boot, when other work shares the
/// core; and a virtual machine may move to another host. So more are taken while the node is idle.
class RecentSpeed {
 public:
  /// Times are those of CLOCK_MONOTONIC.
  explicit RecentSpeed(double first) : samples_{first, first, first} {}

  double value() const { return std::ranges::max(samples_); }
  /// Calls `measure` if that is due.
  void refresh(std::chrono::nanoseconds now, bool is_idle, const std::function<double()>& measure);

 private:
  std::array<double, 3> samples_;
  std::optional<std::chrono::nanoseconds> due_;
};

}  // namespace drover
