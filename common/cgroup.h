// Where a process is in the control groups (cgroups(7); both versions, and both at once).
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "common/result.h"

namespace drover {

/// The group in which each guest has one of its own. It is at the top of a hierarchy, or in that of
/// its unit.
inline constexpr char kGuestsCgroup[] = "drover-guests";

/// The group that systemd delegates to the unit for the group `name`, while that is running.
inline std::string unit_cgroup(const std::string& top, const std::string& name) {
  return top + "/" + name + ".service";
}

/// One hierarchy's directory.
struct CgroupDirectory {
  std::string controllers;  ///< of version 1, for instance "cpu,cpuacct"; empty for version 2
  std::string path;         ///< below a mount point that we see
  std::string top;          ///< that mount point: the highest group that we see

  bool unified() const { return controllers.empty(); }
  /// Whether it is the hierarchy of version 1 of this controller.
  bool has(std::string_view controller) const;
};

/// The directories of `pid`'s groups in every hierarchy that is mounted here. Hierarchies that
/// are not mounted, and groups outside the mounts, are left out.
Result<std::vector<CgroupDirectory>> cgroups_of(pid_t pid);
/// The same from the texts of /proc/PID/cgroup and /proc/self/mountinfo.
std::vector<CgroupDirectory> parse_cgroups(std::string_view cgroup, std::string_view mountinfo);

/// Whether the process is in a group that is frozen or being frozen, or below one (the kernel's
/// admin-guide/cgroup-v2.rst, "cgroup.freeze", and cgroup-v1/freezer-subsystem.rst).
bool is_frozen(pid_t pid);

}  // namespace drover
