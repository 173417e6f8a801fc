#include "migrate/image/mapping_bypass.h"

#include <sys/vfs.h>

#include "common/file_systems.h"
#include "migrate/image/mapped_file.h"

namespace drover {

bool reads_like_its_mappings(const OwnedFd& file) {
  struct statfs system {};
  return fstatfs(file.get(), &system) == 0 &&
         file_systems::has(system.f_type, file_systems::kReadsLikeMappings);
}

bool read_bypassing(pid_t pid, ForeignRange mapping, std::uint64_t inode, std::uint64_t file_offset,
                    std::span<std::byte> into) {
  const auto file = MappedFile::open(pid, mapping, inode);
  struct stat status {};
  return file && fstat(file->descriptor().get(), &status) == 0 && status.st_ino == inode &&
         file->read(file_offset, into).ok();
}

}  // namespace drover
