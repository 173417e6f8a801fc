#include "remote-syscall/home/files/descriptors.h"

#include <dirent.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string>

#include "common/keepalive.h"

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

}  // namespace

std::optional<std::vector<int>> open_descriptors(pid_t pid, std::size_t most) {
  return numbered_entries("/proc/" + std::to_string(pid) + "/fd", most);
}

bool is_same_description(pid_t pid, int fd, pid_t other_pid, int other_fd) {
  return syscall(SYS_kcmp, pid, other_pid, KCMP_FILE, fd, other_fd) == 0;
}

bool shares_descriptor_table(pid_t pid) {
  const std::vector<pid_t> others = processes_besides(pid);
  return others.empty() || std::ranges::any_of(others, [&](pid_t other) {
           return syscall(SYS_kcmp, pid, other, KCMP_FILES, 0, 0) == 0;
         });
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
