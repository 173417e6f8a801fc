#include "migrate/tasks/agent/room_check.h"

#include <fcntl.h>
#include <sys/statvfs.h>

#include "migrate/tasks/agent/local_files.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {

bool RoomCheck::take(const std::string& path, std::uint64_t bytes, std::uint64_t inodes) {
  std::string directory(directory_of(path));
  Room*& room = by_directory_[directory];
  for (; room == nullptr; directory.resize(directory_of(directory).size())) {
    const OwnedFd existing = open_exactly(directory, O_PATH);
    if (existing || directory.empty()) room = &room_of(existing.get());
  }
  return room->take(bytes, inodes);
}

bool RoomCheck::Room::take(std::uint64_t more_bytes, std::uint64_t more_inodes) {
  if (more_bytes > bytes || more_inodes > inodes) return false;
  bytes -= more_bytes;
  inodes -= more_inodes;
  return true;
}

// A total of 0 means that there is no limit.
RoomCheck::Room& RoomCheck::room_of(int fd) {
  struct stat status {};
  ::fstat(fd, &status);
  const auto [entry, is_new] = by_device_.try_emplace(status.st_dev);
  struct statvfs system {};
  if (is_new) ::fstatvfs(fd, &system);
  if (system.f_blocks > 0) entry->second.bytes = system.f_bavail * system.f_frsize;
  if (system.f_files > 0) entry->second.inodes = system.f_favail;
  return entry->second;
}

}  // namespace drover::tasks
