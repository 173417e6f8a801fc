#include "remote-syscall/home/files/descriptors.h"

#include <dirent.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <numeric>
#include <string>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/process/proc_stat.h"

namespace drover {
namespace {

std::optional<std::vector<int>> numbered_entries(const std::string& path, std::size_t most) {
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(opendir(path.c_str()), closedir);
  if (!directory) return std::nullopt;
  std::vector<int> numbers;
  while (const dirent* const entry = readdir(directory.get())) {
    if (std::isdigit(static_cast<unsigned char>(entry->d_name[0])) == 0) continue;
    if (numbers.size() == most) return std::nullopt;
    numbers.push_back(static_cast<int>(std::strtol(entry->d_name, nullptr, 10)));
  }
  return numbers;
}

/// None if they cannot be listed: we are one ourselves.
std::vector<pid_t> processes_besides(pid_t pid) {
  std::vector<pid_t> all = numbered_entries("/proc", SIZE_MAX).value_or(std::vector<pid_t>());
  std::erase(all, pid);
  return all;
}

/// Those that can have its table of descriptors, if they are few. execve(2) gives a process a table
/// of its own, which only younger tasks can get, and pids are given out in turn.
std::optional<std::vector<pid_t>> younger_than_new_program(pid_t pid) {
  constexpr std::uint64_t kForkedWithoutExec = 0x40;  // PF_FORKNOEXEC of linux/sched.h
  // As many as systemd allows. A user could go through fewer in that time.
  constexpr std::uint64_t kLeastPidMax = 4'000'000;
  constexpr std::int64_t kBeforePidsWrapNs = 1'000'000'000;
  constexpr pid_t kFew = 1000;
  if (read_kernel_number("/proc/sys/kernel/pid_max").value_or(0) < kLeastPidMax)
    return std::nullopt;
  const auto stat = ProcStat::read(pid);
  const auto last =
      static_cast<pid_t>(read_kernel_number("/proc/sys/kernel/ns_last_pid").value_or(0));
  if (!stat || ((*stat)[ProcStat::kFlags] & kForkedWithoutExec) != 0 || last < pid ||
      last > pid + kFew)
    return std::nullopt;
  const auto started_ns = static_cast<std::int64_t>(stat->nanoseconds(ProcStat::kStartTicks));
  if (now_ns(CLOCK_BOOTTIME) - started_ns > kBeforePidsWrapNs) return std::nullopt;
  std::vector<pid_t> younger(static_cast<std::size_t>(last - pid));
  std::iota(younger.begin(), younger.end(), pid + 1);
  return younger;
}

}  // namespace

std::optional<std::vector<int>> open_descriptors(pid_t pid, std::size_t most) {
  return numbered_entries("/proc/" + std::to_string(pid) + "/fd", most);
}

bool is_same_description(pid_t pid, int fd, pid_t other_pid, int other_fd) {
  return syscall(SYS_kcmp, pid, other_pid, KCMP_FILE, fd, other_fd) == 0;
}

std::vector<pid_t> possible_clones(pid_t pid) {
  auto younger = younger_than_new_program(pid);
  return younger ? *std::move(younger) : processes_besides(pid);
}

bool shares_descriptor_table(pid_t pid) {
  const auto shares = [pid](pid_t other) {
    return syscall(SYS_kcmp, pid, other, KCMP_FILES, 0, 0) == 0 && tgkill(pid, other, 0) != 0;
  };
  if (const auto younger = younger_than_new_program(pid))
    return std::ranges::any_of(*younger, shares);
  const std::vector<pid_t> others = processes_besides(pid);
  return others.empty() || std::ranges::any_of(others, shares);
}

std::vector<pid_t> other_holders(pid_t pid, int fd) {
  std::vector<pid_t> holders = processes_besides(pid);
  std::erase_if(holders, [&](pid_t other) {
    keep_alive();
    return other == getpid() ||
           std::ranges::none_of(
               open_descriptors(other, SIZE_MAX).value_or(std::vector<int>()),
               [&](int other_fd) { return is_same_description(pid, fd, other, other_fd); });
  });
  return holders;
}

}  // namespace drover
