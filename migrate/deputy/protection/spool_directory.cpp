#include "migrate/deputy/protection/spool_directory.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>

namespace drover {
namespace {

// The bytes that are locked: the turns, and then one for each unit of room.
constexpr std::uint64_t kLongTurn = 0, kBriefTurns = 1, kFirstUnit = 3;
constexpr std::uint64_t kUnitBytes = 4 << 20;

struct flock lock_of_byte(std::uint64_t offset) {
  return {F_WRLCK, SEEK_SET, static_cast<off_t>(offset), 1, 0};
}

bool lock_byte(const OwnedFd& file, std::uint64_t offset) {
  struct flock lock = lock_of_byte(offset);
  return fcntl(file.get(), F_OFD_SETLK, &lock) == 0;
}

/// How many bytes from `offset` on are known to be locked, by whomever but `file`.
std::uint64_t locked_from(const OwnedFd& file, std::uint64_t offset) {
  struct flock lock = lock_of_byte(offset);
  if (fcntl(file.get(), F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK) return 0;
  return std::max(static_cast<std::uint64_t>(lock.l_start + lock.l_len), offset + 1) - offset;
}

}  // namespace

Status SpoolDirectory::grow(Share& share, std::uint64_t bytes) const {
  if (bytes <= share.bytes) return {};
  DROVER_CHECK(check_free(bytes - share.bytes + kUnitBytes));
  if (!share.locks) share.locks = open_locks();
  const OwnedFd onlooker = open_locks();  // it sees the share's own locks, too
  if (!share.locks || !onlooker) return errno_error(path_);
  const std::uint64_t units = (most_bytes_ - bytes_for_contents()) / kUnitBytes;
  for (std::uint64_t passed = 0; share.bytes < bytes;) {
    if (passed >= units) return refusal("the spool is full (spool-size-mb)");
    const std::uint64_t offset = kFirstUnit + share.next_unit;
    const std::uint64_t locked = locked_from(onlooker, offset);
    if (locked == 0 && lock_byte(share.locks, offset)) share.bytes += kUnitBytes;
    const std::uint64_t step = std::clamp<std::uint64_t>(locked, 1, units - share.next_unit);
    passed += step;
    share.next_unit = (share.next_unit + step) % units;
  }
  return {};
}

Status SpoolDirectory::check_free(std::uint64_t bytes) const {
  constexpr std::uint64_t kLeftFreeOneIn = 10, kMostLeftFree = std::uint64_t{8} << 30;
  struct statvfs disk {};
  if (statvfs(path_.c_str(), &disk) != 0) return errno_error(path_);
  const std::uint64_t left_free =
      std::min(disk.f_blocks * disk.f_frsize / kLeftFreeOneIn, kMostLeftFree);
  if (disk.f_bavail * disk.f_frsize < bytes + left_free)
    return refusal("the disk of the spool is nearly full");
  return {};
}

// Overlays lack O_TMPFILE before Linux 6.10.
Result<OwnedFd> SpoolDirectory::make_file() const {
  std::string name = path_ + "/spool.XXXXXX";
  OwnedFd file(mkostemp(name.data(), O_CLOEXEC));
  if (!file || unlink(name.c_str()) != 0) return errno_error(path_);
  return file;
}

OwnedFd SpoolDirectory::take_turn(bool is_long) const {
  OwnedFd locks = open_locks();
  const bool is_ours = is_long ? lock_byte(locks, kLongTurn)
                               : lock_byte(locks, kBriefTurns) || lock_byte(locks, kBriefTurns + 1);
  return is_ours ? std::move(locks) : OwnedFd();
}

OwnedFd SpoolDirectory::open_locks() const {
  return OwnedFd(open((path_ + "/locks").c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
}

}  // namespace drover
