#include "loadd/sensors/node_cgroups.h"

#include <algorithm>

#include "common/cgroup.h"

namespace drover {
namespace {

// The machine's own namespaces have fixed numbers (include/linux/proc_ns.h).
constexpr char kMachinePids[] = "pid:[4026531836]";
constexpr char kMachineCgroups[] = "cgroup:[4026531835]";

bool is_other(const std::string& name_space, const char* machines) {
  return !name_space.empty() && name_space != machines;
}

/// From a group up to the highest that we see.
std::vector<std::string> upwards(const KernelFiles& files, std::string path) {
  std::vector<std::string> found;
  for (; !path.empty() && files.exists(path + "/cgroup.procs"); path.erase(path.rfind('/')))
    found.push_back(path);
  return found;
}

}  // namespace

bool in_container(const KernelFiles& files) {
  return is_other(files.link("/proc/self/ns/pid"), kMachinePids);
}

NodeCgroups::NodeCgroups(const KernelFiles& files, bool is_personal) : files_(files) {
  const auto groups =
      parse_cgroups(files.read_short(is_personal ? "/proc/self/cgroup" : "/proc/1/cgroup"),
                    files.read("/proc/self/mountinfo"));
  const bool own = is_other(files.link("/proc/self/ns/cgroup"), kMachineCgroups);
  for (const CgroupDirectory& group : groups) {
    const auto chain = upwards(files, group.path);
    if (chain.empty()) continue;
    for (const std::string& path : chain) {
      if (files.exists(path + "/cpu.max") || files.exists(path + "/cpu.cfs_quota_us"))
        cpu_.push_back(path);
      if (files.exists(path + "/memory.max") || files.exists(path + "/memory.limit_in_bytes"))
        memory_.push_back(path);
    }
    if (group.unified()) unified_top_ = chain.back();
    if (own && group.unified()) usage_path_ = chain.back() + "/cpu.stat";
    if (own && group.has("cpuacct")) usage_path_ = chain.back() + "/cpuacct.usage";
  }
}

std::optional<double> NodeCgroups::cpu_quota() const {
  std::optional<double> least;
  for (const std::string& path : cpu_) {
    // "QUOTA PERIOD" in version 2; "max" is none, as is -1 in version 1.
    std::string text = files_.read_short(path + "/cpu.max");
    if (text.empty())
      text = files_.read_short(path + "/cpu.cfs_quota_us") +
             files_.read_short(path + "/cpu.cfs_period_us");
    std::ranges::replace(text, '\n', ' ');
    const auto numbers = numbers_in(text);
    if (numbers.size() < 2 || numbers[0] == 0 || numbers[1] == 0) continue;
    const double quota = static_cast<double>(numbers[0]) / static_cast<double>(numbers[1]);
    least = std::min(quota, least.value_or(quota));
  }
  return least;
}

void NodeCgroups::bound_memory(std::uint64_t& total, std::uint64_t& free) const {
  const std::uint64_t machine = total;
  for (const std::string& path : memory_) {
    auto limit = number_in(files_.read_short(path + "/memory.max"));  // "max" is none
    if (const auto high = number_in(files_.read_short(path + "/memory.high")))
      limit = std::min(*high, limit.value_or(*high));
    const bool unified = limit.has_value();
    if (!limit) limit = number_in(files_.read_short(path + "/memory.limit_in_bytes"));
    if (!limit || *limit >= machine) continue;
    const auto used = number_in(
        files_.read_short(path + (unified ? "/memory.current" : "/memory.usage_in_bytes")));
    // In version 1 "total_" is with the groups below.
    const std::string prefix = unified ? "" : "total_";
    const std::string stat = files_.read(path + "/memory.stat");
    std::uint64_t room = *limit - std::min(*limit, used.value_or(0));
    for (const char* list : {"inactive_file", "active_file"})
      room += number_in(after(stat, prefix + list)).value_or(0);
    total = std::min(total, *limit);
    free = std::min({free, room, *limit});
  }
}

std::optional<std::uint64_t> NodeCgroups::cpu_time_ns() const {
  return cgroup_cpu_time_ns(files_, usage_path_);
}

std::optional<std::uint64_t> cgroup_cpu_time_ns(const KernelFiles& files, const std::string& path) {
  if (path.empty()) return std::nullopt;
  const std::string text = files.read_short(path);
  if (const auto microseconds = number_in(after(text, "usage_usec"))) return *microseconds * 1000;
  return number_in(text);
}

std::string NodeCgroups::pressure(std::string_view resource) const {
  if (!unified_top_.empty()) {
    std::string text = files_.read_short(unified_top_ + "/" + std::string(resource) + ".pressure");
    if (!text.empty()) return text;
  }
  return files_.read_short("/proc/pressure/" + std::string(resource));
}

}  // namespace drover
