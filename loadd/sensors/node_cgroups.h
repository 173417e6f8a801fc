// The control groups that bound a node as a whole: a container's or a lab node's, none on a machine
// of one's own (cgroups(7); both versions, and both at once).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "loadd/sensors/kernel_files.h"

namespace drover {

/// What this node's first process is in, up to where we see: loadd's own groups may have limits
/// that are for loadd alone. Those of a personal node are loadd's.
class NodeCgroups {
 public:
  NodeCgroups(const KernelFiles& files, bool is_personal);

  /// How many CPUs' time the node may use; nothing if that has no limit.
  std::optional<double> cpu_quota() const;
  /// Makes `total` and `free` less if a limit does. Cache that can be dropped is free.
  void bound_memory(std::uint64_t& total, std::uint64_t& free) const;
  /// CPU time that everything in the node has used, also what has ended. Nothing if the node has
  /// no group that is surely its own.
  std::optional<std::uint64_t> cpu_time_ns() const;
  /// The node's pressure file for "cpu" or "memory" (Documentation/accounting/psi.rst): its
  /// group's, or the machine's.
  std::string pressure(std::string_view resource) const;

 private:
  const KernelFiles& files_;
  std::vector<std::string> cpu_;     // groups with a quota to read
  std::vector<std::string> memory_;  // with a limit
  std::string unified_top_;          // empty: version 2 is not mounted
  std::string usage_path_;
};

/// What a group's cpu.stat (version 2) or cpuacct.usage says; nothing if there is no such file.
std::optional<std::uint64_t> cgroup_cpu_time_ns(const KernelFiles& files, const std::string& path);

/// Whether the processes that we see are those of a container, not of a machine.
bool in_container(const KernelFiles& files);

}  // namespace drover
