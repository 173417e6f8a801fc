#include "loadd/sensors/guest_processes.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>

#include "common/cgroup.h"
#include "common/process/proc_stat.h"
#include "loadd/sensors/node_cgroups.h"

namespace drover {

GuestProcesses::GuestProcesses(const KernelFiles& files, bool is_personal)
    : files_(files), is_personal_(is_personal) {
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
  if (is_personal_) return summed_ns_;
  for (const std::string& path : usage_paths_)
    if (const auto time = cgroup_cpu_time_ns(files_, path)) return time;
  return std::nullopt;
}

const std::vector<pid_t>& GuestProcesses::find() {
  pids_.clear();
  if (is_personal_) return find_by_ancestry(), pids_;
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

// The time of a task that has ended is in that of its parents' children (proc_pid_stat(5)). Parents
// are read first, so a child that ends meanwhile is counted late, and never twice.
void GuestProcesses::find_by_ancestry() {
  const auto before = std::exchange(tree_times_ns_, {});
  for (const pid_t migrated : children_named(::getppid(), {"migrated\n"})) {
    for (const pid_t program : children_named(migrated, {"guest\n", "task-host\n"})) {
      std::uint64_t used_ns = 0;
      pids_.push_back(program);
      for (std::size_t next = pids_.size() - 1; next < pids_.size(); ++next) {
        if (const auto stat =
                ProcStat::parse(files_.read_short(fmt::format("/proc/{}/stat", pids_[next]))))
          for (const auto field : {ProcStat::kUserTicks, ProcStat::kSystemTicks,
                                   ProcStat::kChildrenUserTicks, ProcStat::kChildrenSystemTicks})
            used_ns += stat->nanoseconds(field);
        std::ranges::copy(children_of(pids_[next]), std::back_inserter(pids_));
      }
      const auto known = before.find(program);
      summed_ns_ += used_ns - std::min(used_ns, known != before.end() ? known->second : 0);
      tree_times_ns_[program] = used_ns;
    }
  }
  std::ranges::sort(pids_);
}

std::vector<pid_t> GuestProcesses::children_of(pid_t pid) const {
  std::vector<pid_t> threads, children;
  files_.numbers(fmt::format("/proc/{}/task", pid), threads);
  for (const pid_t thread : threads)
    for (const std::uint64_t child :
         numbers_in(files_.read(fmt::format("/proc/{}/task/{}/children", pid, thread))))
      children.push_back(static_cast<pid_t>(child));
  return children;
}

std::vector<pid_t> GuestProcesses::children_named(
    pid_t pid, std::initializer_list<std::string_view> names) const {
  std::vector<pid_t> children = children_of(pid);
  std::erase_if(children, [&](pid_t child) {
    return !std::ranges::contains(names, files_.read_short(fmt::format("/proc/{}/comm", child)));
  });
  return children;
}

}  // namespace drover
