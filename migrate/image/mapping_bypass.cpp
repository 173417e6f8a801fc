#include "migrate/image/mapping_bypass.h"

#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>

#include "migrate/image/mapped_file.h"

namespace drover {

bool reads_like_its_mappings(const OwnedFd& file) {
  constexpr std::int64_t kPlain[] = {EXT4_SUPER_MAGIC,    XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,
                                     F2FS_SUPER_MAGIC,    TMPFS_MAGIC,     SQUASHFS_MAGIC,
                                     EROFS_SUPER_MAGIC_V1};
  struct statfs system {};
  return fstatfs(file.get(), &system) == 0 && std::ranges::count(kPlain, system.f_type) > 0;
}

bool read_bypassing(pid_t pid, ForeignRange mapping, std::uint64_t inode, std::uint64_t file_offset,
                    std::span<std::byte> into) {
  const auto file = MappedFile::open(pid, mapping);
  struct stat status {};
  return file && fstat(file->descriptor().get(), &status) == 0 && status.st_ino == inode &&
         file->read(file_offset, into).ok();
}

}  // namespace drover
