#include "migrate/deputy/protection/room_for_calls.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>

#include "remote-syscall/home/files/cached_status.h"
#include "remote-syscall/home/files/mount_table.h"

namespace drover {

// Only fallocate(2) needs more at once than it carries: sendfile(2) and its like may stop short,
// and are then called again.
void RoomForCalls::before(const CallRequest& request) {
  const CallArguments& a = request.arguments;
  constexpr std::uint64_t kFreeing = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_COLLAPSE_RANGE;
  const bool allocates = request.number == SYS_fallocate && (a[1] & kFreeing) == 0 &&
                         a[3] <= INT64_MAX && !directory_.check_free(a[3]) &&
                         shares_disk(static_cast<int>(a[0]));
  const auto now = std::chrono::steady_clock::now();
  constexpr std::size_t kLargeBytes = 1 << 20;
  const bool is_due = now >= due_ || request.data.size() >= kLargeBytes;
  if (allocates || (is_due && !request.has(CallFlag::kNoEffect)))
    due_ = now + directory_.give_way(allocates ? a[3] : request.data.size());
}

// By their sizes, for overlays and subvolumes have device numbers of their own. No file server is
// asked, which may be the program.
bool RoomForCalls::shares_disk(int fd) const {
  const std::string link = "/proc/" + std::to_string(pid_) + "/fd/" + std::to_string(fd);
  struct statx place {};
  if (!read_cached_status(AT_FDCWD, link, STATX_MNT_ID, place)) return false;
  MountTable mounts(pid_);
  mounts.refresh();
  struct statvfs its {};
  struct statvfs ours {};
  return !mounts.has_server(place.stx_mnt_id) && statvfs(link.c_str(), &its) == 0 &&
         statvfs(directory_.path().c_str(), &ours) == 0 && its.f_blocks == ours.f_blocks;
}

}  // namespace drover
