#include "migrate/migrated/programs/spawn_cgroup.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <sstream>

#include "common/kernel_file.h"
#include "common/privileges.h"
#include "migrate/migrated/programs/spawn.h"

namespace drover {
namespace {

/// What a group has that nobody gives a weight, in version 1.
constexpr unsigned kUsualShares = 1024;
constexpr unsigned kLeastShares = 2;
constexpr char kDeputiesCgroup[] = "drover-deputies";

/// A personal cluster stays in the groups that it was started in, which may be Slurm's.
Result<std::vector<CgroupDirectory>> groups_to_manage(pid_t pid) {
  if (is_personal_daemon()) return refusal("control groups need root");
  return cgroups_of(pid);
}

void kill_members(const std::string& directory) {
  if (write_kernel_file(directory + "/cgroup.kill", "1")) return;  // version 2, from Linux 5.14
  for (const pid_t pid : read_kernel_pids(directory + "/cgroup.procs"))
    if (pid > 0) ::kill(pid, SIGKILL);
}

Status make_group(const std::string& directory) {
  if (::mkdir(directory.c_str(), 0755) < 0 && errno != EEXIST) return errno_error(directory);
  return {};
}

bool group_exists(const std::string& directory) { return ::access(directory.c_str(), F_OK) == 0; }

/// Where the group `name` is, or is to be made.
std::string parent_of_shared(const std::string& top, const std::string& name) {
  const std::string unit = unit_cgroup(top, name);
  return group_exists(unit) && !group_exists(top + "/" + name) ? unit : top;
}

/// Makes the group `name`. One at the top gives way to the unit's once it is empty.
Result<std::string> make_shared_group(const std::string& top, const std::string& name) {
  if (group_exists(unit_cgroup(top, name))) ::rmdir((top + "/" + name).c_str());
  std::string directory = parent_of_shared(top, name) + "/" + name;
  DROVER_CHECK(make_group(directory));
  return directory;
}

/// Whether a hierarchy of version 1 does nothing but divide and count CPU time.
bool is_only_for_cpu_time(const CgroupDirectory& group) {
  return group.controllers == "cpu" || group.controllers == "cpu,cpuacct";
}

/// At the top, the deputy's nice value counts against all that runs. A quota is to bind it too.
bool leaves_cpu_group(const CgroupDirectory& of_job) {
  if (!is_only_for_cpu_time(of_job) || of_job.path.size() <= of_job.top.size() + 1) return false;
  for (std::string path = of_job.path; path.size() > of_job.top.size();
       path.resize(path.rfind('/')))
    if (!read_kernel_text(path + "/cpu.cfs_quota_us").starts_with("-1")) return false;
  return true;
}

/// 0 in a hierarchy that does not count CPU time.
std::uint64_t cpu_ns_of_group(const std::string& directory) {
  std::istringstream stat(read_kernel_text(directory + "/cpu.stat"));
  std::string name;
  if (std::uint64_t used = 0; stat >> name >> used && name == "usage_usec") return used * 1000;
  return read_kernel_number(directory + "/cpuacct.usage").value_or(0);
}

}  // namespace

std::vector<std::string> deputy_join_files(pid_t job) {
  std::vector<std::string> files;
  const auto groups = groups_to_manage(job);
  if (!groups) return files;
  for (const CgroupDirectory& group : *groups) {
    if (group.unified() || leaves_cpu_group(group)) {
      if (const auto deputies = make_shared_group(group.top, kDeputiesCgroup))
        files.push_back(*deputies + "/cgroup.procs");
    } else if (!group.has("freezer") && !group.has("pids") &&
               group.controllers.find("name=") == std::string::npos) {
      files.push_back(group.path + "/cgroup.procs");
    }
  }
  return files;
}

std::vector<std::string> helper_join_files() {
  const auto own = groups_to_manage(::getpid());
  if (!own) return {};
  const auto unified = std::ranges::find_if(*own, &CgroupDirectory::unified);
  if (unified == own->end()) return {};
  const auto deputies = make_shared_group(unified->top, kDeputiesCgroup);
  return deputies ? std::vector{*deputies + "/cgroup.procs"} : std::vector<std::string>();
}

void favor_deputies(bool is_favored) {
  constexpr unsigned kFavor = 16, kFavorOfServing = 4;
  const auto own = groups_to_manage(::getpid());
  if (!own) return;
  for (const CgroupDirectory& group : *own) {
    if (!group.unified() && !is_only_for_cpu_time(group)) continue;
    // Weights count among siblings, so under systemd it is that of the unit.
    const std::string parent = parent_of_shared(group.top, kDeputiesCgroup);
    const std::string file = (parent == group.top ? parent + "/" + kDeputiesCgroup : parent) +
                             (group.unified() ? "/cpu.weight" : "/cpu.shares");
    const unsigned usual = group.unified() ? kUsualCpuWeight : kUsualShares;
    const unsigned favored = kFavor * usual;
    // This weight stands for the nice value with which deputies would serve in the job's group.
    const unsigned serving = kFavorOfServing * usual;
    const auto weight = read_kernel_number(file);
    if (weight == usual || weight == serving || weight == favored)
      static_cast<void>(write_kernel_file(file, std::to_string(is_favored ? favored : serving)));
  }
}

std::string top_memory_cgroup() {
  const auto own = groups_to_manage(::getpid());
  if (!own) return "";
  for (const CgroupDirectory& group : *own) {
    const bool has_memory =
        group.unified() ? read_kernel_text(group.top + "/cgroup.controllers").find("memory") !=
                              std::string::npos
                        : group.has("memory");
    if (has_memory) return group.top;
  }
  return "";
}

std::string guests_cgroup(const std::string& top) {
  return parent_of_shared(top, kGuestsCgroup) + "/" + kGuestsCgroup;
}

Result<pid_t> start_setting_guests_weight(unsigned weight) {
  std::array<std::string, 5> words = {"systemctl", "set-property", "--runtime",
                                      std::string(kGuestsCgroup) + ".service",
                                      "CPUWeight=" + std::to_string(weight)};
  std::array<char*, words.size() + 1> arguments{};
  std::ranges::transform(words, arguments.begin(), [](std::string& word) { return word.data(); });
  pid_t pid = 0;
  const int code = ::posix_spawnp(&pid, arguments[0], nullptr, nullptr, arguments.data(), environ);
  if (code != 0) return Error{code, words[0]};
  return pid;
}

Status limit_guests_memory(const std::string& top, std::uint64_t bytes) {
  if (top.empty()) return refusal("no memory controller is mounted");
  const std::string guests = guests_cgroup(top);
  const std::string limit = std::to_string(bytes);
  if (::access((top + "/cgroup.controllers").c_str(), F_OK) != 0)
    return write_kernel_file(guests + "/memory.limit_in_bytes", limit);
  Status written = write_kernel_file(guests + "/memory.max", limit);
  // The unit hands the controller down itself.
  if (written || parent_of_shared(top, kGuestsCgroup) != top) return written;
  DROVER_CHECK(write_kernel_file(top + "/cgroup.subtree_control", "+memory"));
  return write_kernel_file(guests + "/memory.max", limit);
}

Status throttle_guests_memory(const std::string& top, std::uint64_t bytes) {
  const std::string file = guests_cgroup(top) + "/memory.high";
  if (top.empty() || ::access(file.c_str(), F_OK) != 0) return {};
  return write_kernel_file(file, std::to_string(bytes));
}

// Both versions take a number above their highest as no limit.
Status lift_guests_memory_limit(const std::string& top) {
  DROVER_CHECK(throttle_guests_memory(top, UINT64_MAX));
  if (top.empty() || read_cgroup_memory(guests_cgroup(top)).limit == UINT64_MAX) return {};
  return limit_guests_memory(top, UINT64_MAX);
}

GuestCgroup GuestCgroup::make(const std::string& name, unsigned weight) {
  GuestCgroup group;
  const auto own = groups_to_manage(::getpid());
  if (!own) {
    group.shortfall_ = own.error().message();
    return group;
  }
  bool weighted = false;
  for (const CgroupDirectory& directory : *own) {
    if (!directory.has("cpu") && !directory.unified()) {
      if (!directory.has("memory")) continue;
      if (const auto guests = make_shared_group(directory.top, kGuestsCgroup))
        group.shared_memory_group_ = *guests;
      continue;
    }
    const Status made = group.make_in(directory, name, weight);
    if (made)
      weighted = true;
    else if (!weighted)
      group.shortfall_ = made.error().message();
  }
  if (weighted)
    group.shortfall_.clear();
  else if (group.shortfall_.empty())
    group.shortfall_ = "no cpu controller is mounted";
  return group;
}

GuestCgroup GuestCgroup::make_for_own_job(const std::string& name) {
  GuestCgroup group;
  const auto own = groups_to_manage(::getpid());
  if (!own) return group;
  for (const CgroupDirectory& hierarchy : *own) {
    if (!hierarchy.unified() && !is_only_for_cpu_time(hierarchy)) continue;
    const auto deputies = make_shared_group(hierarchy.top, kDeputiesCgroup);
    if (deputies && make_group(*deputies + "/" + name))
      group.directories_.push_back(*deputies + "/" + name);
  }
  return group;
}

GuestCgroup GuestCgroup::made_before(std::vector<std::string> directories) {
  GuestCgroup group;
  group.directories_ = std::move(directories);
  return group;
}

void GuestCgroup::set_favored(bool is_favored) const {
  constexpr unsigned kFavor = 64;
  const unsigned factor = is_favored ? kFavor : 1;
  // A group has one of the two files, or neither if the cpu controller is not handed down to it.
  for (const std::string& directory : directories_)
    if (!write_kernel_file(directory + "/cpu.weight", std::to_string(kUsualCpuWeight * factor)))
      static_cast<void>(
          write_kernel_file(directory + "/cpu.shares", std::to_string(kUsualShares * factor)));
}

std::uint64_t GuestCgroup::cpu_ns() const {
  std::uint64_t most = 0;
  for (const std::string& directory : directories_)
    most = std::max(most, cpu_ns_of_group(directory));
  return most;
}

bool GuestCgroup::remove() {
  std::erase_if(directories_, [](const std::string& directory) {
    kill_members(directory);
    return ::rmdir(directory.c_str()) == 0 || errno == ENOENT;
  });
  return directories_.empty();
}

std::string GuestCgroup::remains() const {
  std::string words;
  for (const std::string& directory : directories_) {
    words += (words.empty() ? "" : ", ") + directory;
    for (const pid_t pid : read_kernel_pids(directory + "/cgroup.procs"))
      words += " process " + std::to_string(pid);
  }
  return words;
}

std::vector<std::string> GuestCgroup::join_files() const {
  std::vector<std::string> files;
  for (const std::string& directory : directories_) files.push_back(directory + "/cgroup.procs");
  if (!shared_memory_group_.empty()) files.push_back(shared_memory_group_ + "/cgroup.procs");
  return files;
}

/// Makes the group in one hierarchy.
Status GuestCgroup::make_in(const CgroupDirectory& own, const std::string& name, unsigned weight) {
  DROVER_TRY(const std::string guests, make_shared_group(own.top, kGuestsCgroup));
  const std::string directory = guests + "/" + name;
  DROVER_CHECK(make_group(directory));
  directories_.push_back(directory);
  const std::string file = own.unified() ? "/cpu.weight" : "/cpu.shares";
  const unsigned value =
      own.unified() ? weight : std::max(kLeastShares, weight * kUsualShares / kUsualCpuWeight);
  if (const std::string parent = parent_of_shared(own.top, kGuestsCgroup); parent != own.top) {
    const auto set = read_kernel_number(parent + file);
    if (!set) return Error{ENOENT, parent + file};
    unit_has_other_weight_ = *set != value;
  } else {
    // The controller has to be handed down to have an effect. Only the root may do that while it
    // has processes of its own (cgroups(7), "no internal processes").
    if (own.unified()) DROVER_CHECK(write_kernel_file(own.top + "/cgroup.subtree_control", "+cpu"));
    DROVER_CHECK(write_kernel_file(guests + file, std::to_string(value)));
  }
  // Each guest gets a weight of its own. That fails while the unit is stopped, and guests then
  // share by their threads.
  if (own.unified())
    static_cast<void>(write_kernel_file(guests + "/cgroup.subtree_control", "+cpu"));
  return {};
}

// Both versions begin with a period of 100 ms (the kernel's scheduler/sched-bwc.rst).
Status limit_guests_cpus(unsigned cpus) {
  DROVER_TRY(const auto own, groups_to_manage(::getpid()));
  const std::string quota = std::to_string(cpus * 100'000);
  for (const CgroupDirectory& group : own)
    if (!group.unified() && group.has("cpu"))
      return write_kernel_file(guests_cgroup(group.top) + "/cpu.cfs_quota_us",
                               cpus > 0 ? quota : "-1");
  const auto unified = std::ranges::find_if(own, &CgroupDirectory::unified);
  if (unified == own.end()) return refusal("no cpu controller is mounted");
  return write_kernel_file(guests_cgroup(unified->top) + "/cpu.max", cpus > 0 ? quota : "max");
}

std::uint64_t guests_cpu_ns() {
  // loadd asks every second, and only the tops of the hierarchies are of interest.
  static auto own = groups_to_manage(::getpid());
  if (!own) own = groups_to_manage(::getpid());
  if (!own) return 0;
  std::uint64_t best = 0;
  for (const CgroupDirectory& directory : *own)
    if (directory.unified() || directory.has("cpuacct"))
      best = std::max(best, cpu_ns_of_group(guests_cgroup(directory.top)));
  return best;
}

}  // namespace drover
