#include "common/cgroup.h"

#include <algorithm>
#include <chrono>

#include "common/freezer_watch.h"
#include "common/kernel_file.h"
#include "common/mountinfo.h"
#include "common/text.h"

namespace drover {
namespace {

bool carries(const MountInfo& mount, const std::string& controllers) {
  if (controllers.empty()) return mount.type == "cgroup2";
  if (mount.type != "cgroup") return false;
  const auto options = split_fields(mount.super_options, ",");
  return std::ranges::all_of(split_fields(controllers, ","), [&](const std::string& name) {
    return std::ranges::find(options, name) != options.end();
  });
}

/// Not cgroup.events, which says "frozen" only once the last process is.
std::vector<std::string> freezer_files(const CgroupDirectory& group) {
  if (group.has("freezer")) return {group.path + "/freezer.state"};
  std::vector<std::string> files;
  if (!group.unified()) return files;
  for (std::string path = group.path; path.size() >= group.top.size(); path.erase(path.rfind('/')))
    files.push_back(path + "/cgroup.freeze");
  return files;
}

/// "1" of version 2, "FREEZING" or "FROZEN" of version 1. Nothing if the group has been removed.
std::optional<bool> says_frozen(const OwnedFd& state) {
  char first = 0;
  if (pread(state.get(), &first, 1, 0) != 1) return std::nullopt;
  return first == '1' || first == 'F';
}

/// A host of containers has thousands of mounts. Those of control groups are made at boot.
const std::string& recent_cgroup_mounts() {
  constexpr std::chrono::minutes kLife{1};
  thread_local std::string lines;
  thread_local std::chrono::steady_clock::time_point read_at;
  if (const auto now = std::chrono::steady_clock::now(); lines.empty() || now > read_at + kLife) {
    read_at = now;
    lines.clear();
    for (const std::string& line : split_fields(read_kernel_text("/proc/self/mountinfo"), "\n"))
      if (line.find(" - cgroup") != std::string::npos) lines += line + '\n';
  }
  return lines;
}

}  // namespace

bool CgroupDirectory::has(std::string_view controller) const {
  const auto names = split_fields(controllers, ",");
  return std::ranges::find(names, controller) != names.end();
}

Result<std::vector<CgroupDirectory>> cgroups_of(pid_t pid) {
  const std::string text = read_kernel_text("/proc/" + std::to_string(pid) + "/cgroup");
  if (text.empty()) return Error{ESRCH, "cgroups of process " + std::to_string(pid)};
  return parse_cgroups(text, read_kernel_text("/proc/self/mountinfo"));
}

bool is_frozen(pid_t pid) { return FreezerWatch().is_frozen(pid); }

bool FreezerWatch::is_frozen(pid_t pid) {
  const auto groups = read_proc_file(membership_);
  const auto is_thawed = [](const OwnedFd& state) { return says_frozen(state) == false; };
  if (pid == pid_ && groups && *groups == groups_ && std::ranges::all_of(states_, is_thawed))
    return false;
  look_up(pid);
  return std::ranges::any_of(states_,
                             [](const OwnedFd& state) { return says_frozen(state) == true; });
}

// The highest group has no such file. One that cannot be opened otherwise is tried again.
void FreezerWatch::look_up(pid_t pid) {
  pid_ = pid;
  membership_.reset(
      open(("/proc/" + std::to_string(pid) + "/cgroup").c_str(), O_RDONLY | O_CLOEXEC));
  const auto groups = read_proc_file(membership_);
  groups_ = groups ? *groups : "";
  states_.clear();
  for (const CgroupDirectory& group : parse_cgroups(groups_, recent_cgroup_mounts())) {
    for (const std::string& file : freezer_files(group)) {
      OwnedFd state(open(file.c_str(), O_RDONLY | O_CLOEXEC));
      if (state || errno != ENOENT) states_.push_back(std::move(state));
    }
  }
}

std::vector<CgroupDirectory> parse_cgroups(std::string_view cgroup, std::string_view mountinfo) {
  const std::vector<MountInfo> mounts = parse_mountinfo(mountinfo);
  std::vector<CgroupDirectory> found;
  for (const std::string& line : split_fields(cgroup, "\n")) {
    const std::size_t first = line.find(':');
    const std::size_t second = line.find(':', first + 1);
    if (first == std::string::npos || second == std::string::npos) continue;
    const std::string controllers = line.substr(first + 1, second - first - 1);
    std::string path = line.substr(second + 1);
    const auto mount =
        std::ranges::find_if(mounts, [&](const MountInfo& m) { return carries(m, controllers); });
    if (mount == mounts.end()) continue;
    if (mount->root != "/") {
      if (!path.starts_with(mount->root)) continue;
      path.erase(0, mount->root.size());
    }
    if (path.starts_with("/..")) continue;  // outside our cgroup namespace
    found.push_back({controllers, path == "/" ? mount->point : mount->point + path, mount->point});
  }
  return found;
}

}  // namespace drover
