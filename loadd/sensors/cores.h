// Which of a node's CPUs are whole ones: not the second thread of a core, nor an efficiency core.
#pragma once

#include <string_view>
#include <vector>

#include "loadd/sensors/kernel_files.h"

namespace drover {

/// The CPUs of a list such as "0-3,8" (cpuset(7), "List format").
std::vector<int> cpus_in_list(std::string_view list);

/// Cores of one kind.
struct Cores {
  int count = 0;
  int threads = 0;
  int first_cpu = -1;
};

/// Of the CPUs that the node may use. No cores at all if the kernel does not tell.
struct CoreKinds {
  Cores fast;
  Cores slow;

  /// By /sys/devices/system/cpu (the kernel's admin-guide/cputopology.rst). Efficiency cores are
  /// those of the PMU cpu_atom, or those whose highest frequency is far below the others'.
  static CoreKinds find(const KernelFiles& files, const std::vector<int>& cpus);

  /// What a thread adds on average to the node's speed, in fast cores, when these are all busy.
  /// `slow_speed`: of a slow core, in the same unit.
  double worth_of_rest(double slow_speed) const;
};

}  // namespace drover
