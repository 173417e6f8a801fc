#include "remote-syscall/home/files/mount_table.h"

#include <fcntl.h>
#include <poll.h>

#include <algorithm>
#include <cstdlib>
#include <span>
#include <sstream>
#include <string>
#include <string_view>

#include "common/process/memory/memory_map.h"

namespace drover {
namespace {

constexpr std::string_view kOnDisks[] = {"ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs"};
// A store through a mapping need not show in their times, or they cannot be written.
constexpr std::string_view kOtherLocal[] = {"tmpfs",    "ramfs",    "overlay", "zfs",
                                            "ecryptfs", "squashfs", "erofs",   "rootfs"};
constexpr std::string_view kOthersWithoutServer[] = {"bcachefs", "jfs",      "reiserfs", "nilfs2",
                                                     "vfat",     "exfat",    "ntfs3",    "iso9660",
                                                     "udf",      "devtmpfs", "hugetlbfs"};
constexpr std::string_view kOfClusters[] = {"ocfs2", "gfs2", "ceph"};
constexpr std::string_view kImagesByFuse[] = {"fuse.squashfuse", "fuse.squashfuse_ll",
                                              "fuse.erofsfuse"};
constexpr std::string_view kStrictNfsOptions[] = {",noac,", ",acregmin=0,", ",acdirmin=0,",
                                                  ",lookupcache="};

bool is_among(std::span<const std::string_view> types, std::string_view type) {
  return std::ranges::find(types, type) != types.end();
}

}  // namespace

// Lines are "ID PARENT DEVICE ROOT POINT OPTIONS ... - TYPE ...".
std::uint64_t MountTable::refresh() {
  pollfd changed{file_.get(), POLLPRI, 0};
  if (file_ && poll(&changed, 1, 0) == 0) return generation_;
  const std::string path = "/proc/" + std::to_string(pid_) + "/mountinfo";
  if (!file_) file_.reset(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const auto mounts = read_proc_file(path);
  mounts_.clear();
  std::istringstream lines(mounts ? *mounts : "");
  for (std::string line; std::getline(lines, line);) {
    const std::size_t dash = line.find(" - ");
    if (dash == std::string::npos) continue;
    const std::string_view rest = std::string_view(line).substr(dash + 3);
    const std::string_view type = rest.substr(0, rest.find(' '));
    Mount& mount = mounts_[std::strtoull(line.c_str(), nullptr, 10)];
    mount.writes_back = is_among(kOnDisks, type);
    const bool is_local = mount.writes_back || is_among(kOtherLocal, type);
    mount.kind = is_local ? Kind::kLocal : Kind::kOther;
    const auto is_set = [&](std::string_view option) { return rest.find(option) != rest.npos; };
    if ((type == "nfs" || type == "nfs4") && std::ranges::none_of(kStrictNfsOptions, is_set))
      mount.kind = Kind::kNfs;
    if (is_among(kOfClusters, type)) mount.kind = Kind::kCluster;
    const std::size_t device = line.find(' ', line.find(' ') + 1) + 1;
    mount.device = line.substr(device, line.find(' ', device) - device);
    mount.has_server = !is_local && !is_among(kOthersWithoutServer, type);
    mount.is_image = is_among(kImagesByFuse, type);
  }
  return ++generation_;
}

MountTable::Mount MountTable::find(std::uint64_t mount) const {
  const auto found = mounts_.find(mount);
  return found == mounts_.end() ? Mount{} : found->second;
}

}  // namespace drover
