#include "remote-syscall/home/mount_table.h"

#include <fcntl.h>
#include <poll.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>
#include <string>
#include <string_view>

#include "common/process/memory_map.h"

namespace drover {
namespace {

bool is_name_of_local_file_system(std::string_view type) {
  constexpr std::string_view kNames[] = {"ext2",  "ext3", "ext4",  "xfs",
                                         "btrfs", "f2fs", "tmpfs", "overlay"};
  return std::ranges::find(kNames, type) != std::end(kNames);
}

}  // namespace

// Lines are "ID ... - TYPE ...".
std::uint64_t MountTable::refresh() {
  pollfd changed{file_.get(), POLLPRI, 0};
  if (file_ && poll(&changed, 1, 0) == 0) return generation_;
  const std::string path = "/proc/" + std::to_string(pid_) + "/mountinfo";
  if (!file_) file_.reset(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const auto mounts = read_proc_file(path);
  kinds_.clear();
  std::istringstream lines(mounts ? *mounts : "");
  for (std::string line; std::getline(lines, line);) {
    const std::size_t dash = line.find(" - ");
    if (dash == std::string::npos) continue;
    const std::string_view rest = std::string_view(line).substr(dash + 3);
    kinds_[std::strtoull(line.c_str(), nullptr, 10)] =
        is_name_of_local_file_system(rest.substr(0, rest.find(' '))) ? Kind::kLocal : Kind::kOther;
  }
  return ++generation_;
}

MountTable::Kind MountTable::kind_of(std::uint64_t mount) const {
  const auto found = kinds_.find(mount);
  return found == kinds_.end() ? Kind::kUnknown : found->second;
}

}  // namespace drover
