#include "loadd/sensors/guest_processes.h"

#include <algorithm>
#include <sstream>

#include "common/cgroup.h"
#include "loadd/sensors/node_cgroups.h"

namespace drover {

GuestProcesses::GuestProcesses(const KernelFiles& files) : files_(files) {
  for (const CgroupDirectory& own :
       parse_cgroups(files.read("/proc/self/cgroup"), files.read("/proc/self/mountinfo"))) {
    for (const std::string& parent : {own.top, unit_cgroup(own.top, kGuestsCgroup)}) {
      const std::string group = parent + "/" + kGuestsCgroup;
      if (own.unified() || own.has("cpu")) groups_.push_back(group);
      if (own.unified()) usage_paths_.insert(usage_paths_.begin(), group + "/cpu.stat");
      if (own.has("cpuacct")) usage_paths_.push_back(group + "/cpuacct.usage");
    }
  }
}

std::optional<std::uint64_t> GuestProcesses::cpu_time_ns() const {
  for (const std::string& path : usage_paths_)
    if (const auto time = cgroup_cpu_time_ns(files_, path)) return time;
  return std::nullopt;
}

const std::vector<pid_t>& GuestProcesses::find() {
  pids_.clear();
  for (const std::string& group : groups_) {
    for (const std::string& name : files_.directories(group)) {
      std::istringstream members(files_.read(group + "/" + name + "/cgroup.procs"));
      for (pid_t pid = 0; members >> pid;) pids_.push_back(pid);
    }
  }
  // Where both versions are mounted, a guest has a group in each.
  std::ranges::sort(pids_);
  pids_.erase(std::unique(pids_.begin(), pids_.end()), pids_.end());
  return pids_;
}

}  // namespace drover
