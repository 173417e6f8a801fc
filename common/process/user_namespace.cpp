#include "common/process/user_namespace.h"

#include <fcntl.h>
#include <linux/nsfs.h>
#include <sys/ioctl.h>

#include <fstream>

#include "common/kernel_file.h"
#include "common/owned_fd.h"

namespace drover {

// Ours has no parent that we may ask for.
std::optional<uid_t> user_namespace_owner(pid_t pid, const std::string& root) {
  const std::string path = root + "/" + std::to_string(pid) + "/ns/user";
  std::optional<uid_t> owner;
  for (OwnedFd space(open(path.c_str(), O_RDONLY | O_CLOEXEC));;) {
    OwnedFd parent(ioctl(space.get(), NS_GET_PARENT));
    if (!parent) return errno == EPERM ? owner : std::nullopt;
    if (ioctl(space.get(), NS_GET_OWNER_UID, &owner.emplace()) != 0) return std::nullopt;
    space = std::move(parent);
  }
}

std::optional<InnerOwners> InnerOwners::of(pid_t pid) {
  InnerOwners owners;
  if (!user_namespace_owner(pid)) return owners;
  owners.users_ = Map::read(pid, "uid");
  owners.groups_ = Map::read(pid, "gid");
  if (owners.users_.ranges.empty() || owners.groups_.ranges.empty()) return std::nullopt;
  return owners;
}

void InnerOwners::translate(struct stat& file) const {
  file.st_uid = users_.inner(file.st_uid);
  file.st_gid = groups_.inner(file.st_gid);
}

// To a reader outside of the namespace, the second column has the reader's own IDs.
InnerOwners::Map InnerOwners::Map::read(pid_t pid, const std::string& kind) {
  constexpr std::uint32_t kUsualOverflow = 65534;
  Map map;
  std::ifstream lines("/proc/" + std::to_string(pid) + "/" + kind + "_map");
  for (Range range; lines >> range.inner >> range.outer >> range.count;)
    map.ranges.push_back(range);
  map.overflow = static_cast<std::uint32_t>(
      read_kernel_number("/proc/sys/kernel/overflow" + kind).value_or(kUsualOverflow));
  return map;
}

std::uint32_t InnerOwners::Map::inner(std::uint32_t outer) const {
  for (const Range& range : ranges)
    if (outer - range.outer < range.count) return range.inner + (outer - range.outer);
  return ranges.empty() ? outer : overflow;
}

}  // namespace drover
