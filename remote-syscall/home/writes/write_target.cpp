#include "remote-syscall/home/writes/write_target.h"

#include <fcntl.h>
#include <linux/dqblk_xfs.h>
#include <linux/magic.h>
#include <linux/quota.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <climits>
#include <cstdlib>
#include <filesystem>

#include "common/cgroup.h"
#include "common/file_systems.h"
#include "common/process/limits.h"
#include "common/process/memory/memory_map.h"
#include "common/process/pidfd.h"
#include "remote-syscall/home/files/cached_status.h"

namespace drover {
namespace {

/// Many windows, for other processes write to the same disk.
constexpr std::uint64_t kLeastFreeBytes = 32 << 20;
/// A pipe's usual capacity. With more in it, its reader is what the program waits for anyway.
constexpr int kMostUnreadBytes = 64 << 10;

/// O_NONBLOCK means nothing to a regular file (open(2)), and xz sets it on any.
bool takes_plain_writes(const WriteTarget& target) {
  const int flags = fcntl(target.duplicate.get(), F_GETFL);
  const int may_fail = target.kind == WriteTargetKind::kPipe ? O_NONBLOCK : 0;
  const int mode = flags & O_ACCMODE;
  return flags >= 0 && (mode == O_WRONLY || mode == O_RDWR) &&
         (flags & (O_SYNC | O_DSYNC | O_DIRECT | may_fail)) == 0;
}

OwnedFd reopen_without_blocking(const OwnedFd& pipe) {
  const std::string link = "/proc/self/fd/" + std::to_string(pipe.get());
  return OwnedFd(::open(link.c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
}

/// Anybody may ask, on all file systems that have quotas (quotactl(2), Q_XGETQSTAT).
bool enforces_quotas(const OwnedFd& file) {
  fs_quota_stat state{};
  constexpr unsigned kEnforced = FS_QUOTA_UDQ_ENFD | FS_QUOTA_GDQ_ENFD | FS_QUOTA_PDQ_ENFD;
  return syscall(SYS_quotactl_fd, file.get(), QCMD(unsigned{Q_XGETQSTAT}, USRQUOTA), 0, &state) ==
             0 &&
         (state.qs_flags & kEnforced) != 0;
}

/// lseek(2) would wait for whoever is writing. The first line is "pos:" (proc_pid_fdinfo(5)).
off_t position_of(int fd) {
  const auto info = read_proc_file("/proc/self/fdinfo/" + std::to_string(fd));
  return info && info->starts_with("pos:") ? std::strtoll(info->c_str() + 4, nullptr, 10)
                                           : LONG_MAX;
}

bool limits_file_size(pid_t pid) { return soft_limit_of(pid, "Max file size") != "unlimited"; }

bool limits_own_file_size() {
  rlimit limit{};
  return getrlimit(RLIMIT_FSIZE, &limit) != 0 || limit.rlim_cur != RLIM_INFINITY;
}

/// Such a descriptor has lines that begin with "lock:" (proc_pid_fdinfo(5)).
bool has_locked_descriptor(pid_t pid) {
  std::error_code error;
  for (std::filesystem::directory_iterator at("/proc/" + std::to_string(pid) + "/fdinfo", error),
       end;
       !error && at != end; at.increment(error)) {
    const auto info = read_proc_file(at->path().string());
    if (info && info->find("\nlock:") != std::string::npos) return true;
  }
  return static_cast<bool>(error);
}

/// In version 1 the deputy is in the job's groups, and in version 2 below the same top.
bool has_cgroup_limit(pid_t pid, const std::string& file) {
  const auto groups = cgroups_of(pid);
  if (!groups) return true;
  for (const CgroupDirectory& group : *groups) {
    if (!group.unified()) continue;
    for (std::filesystem::path at = group.path; at.native().size() > group.top.size();
         at = at.parent_path()) {
      const auto limit = read_proc_file((at / file).string());
      if (limit && !limit->empty() && !limit->starts_with("max")) return true;
    }
  }
  return false;
}

}  // namespace

bool WriteTarget::may_fail() const {
  if (kind == WriteTargetKind::kPipe) {
    pollfd end{nonblocking.get(), 0, 0};
    return poll(&end, 1, 0) == 1;
  }
  struct statfs fs {};
  return kind == WriteTargetKind::kRegular &&
         (fstatfs(duplicate.get(), &fs) != 0 ||
          (fs.f_type != RAMFS_MAGIC &&  // it has no size
           fs.f_bavail * static_cast<std::uint64_t>(fs.f_bsize) < kLeastFreeBytes));
}

// What it is, is asked without a word to a file server, which may be down or be the program.
std::shared_ptr<WriteTarget> WriteTargets::open(int fd, HomeFiles& files, bool may_be_pipe) {
  constexpr std::uint32_t kMemoryDevices = 1, kNullDevice = 3;  // admin-guide/devices.txt
  const std::string link = "/proc/" + std::to_string(pid_) + "/fd/" + std::to_string(fd);
  struct statx seen {};
  if (!read_cached_status(AT_FDCWD, link, STATX_TYPE, seen)) return nullptr;
  auto target = std::make_shared<WriteTarget>();
  target->fd_in_p = fd;
  bool fits = false;
  if (S_ISREG(seen.stx_mode)) {
    fits = open_regular(*target, files);
  } else if (S_ISFIFO(seen.stx_mode) && may_be_pipe) {
    std::error_code error;
    const bool has_name = std::filesystem::read_symlink(link, error).is_absolute();
    fits = !has_name && !error && open_pipe(*target);
  } else if (S_ISCHR(seen.stx_mode)) {
    target->kind = WriteTargetKind::kNull;
    fits = seen.stx_rdev_major == kMemoryDevices && seen.stx_rdev_minor == kNullDevice;
    if (fits) target->duplicate = duplicate_descriptor(pid_, fd);
  }
  return fits && has_room(*target) && !holds_locks() ? target : nullptr;
}

std::shared_ptr<WriteTarget> WriteTargets::open_any_pipe(int fd) const {
  auto target = std::make_shared<WriteTarget>();
  target->kind = WriteTargetKind::kPipe;
  target->fd_in_p = fd;
  target->duplicate = duplicate_descriptor(pid_, fd);
  const int flags = fcntl(target->duplicate.get(), F_GETFL);
  if (flags >= 0 && (flags & O_ACCMODE) != O_RDONLY)
    target->nonblocking = reopen_without_blocking(target->duplicate);
  return target->nonblocking ? target : nullptr;
}

bool WriteTargets::has_room(const WriteTarget& target) const {
  const int fd = target.duplicate.get();
  if (target.error != 0 || !takes_plain_writes(target) || target.may_fail()) return false;
  if (target.kind == WriteTargetKind::kNull) return true;
  if (target.kind == WriteTargetKind::kPipe) {
    int unread = 0;
    return ioctl(fd, FIONREAD, &unread) == 0 && unread <= kMostUnreadBytes;
  }
  return !limits_file_size(pid_);
}

void WriteTargets::take_lost_readers() const {
  std::array<epoll_event, kMostCredits> events{};
  if (lost_readers_) epoll_wait(lost_readers_.get(), events.data(), events.size(), 0);
}

bool WriteTargets::open_regular(WriteTarget& target, HomeFiles& files) {
  target.duplicate = files.duplicate_of_regular(target.fd_in_p);
  const int fd = target.duplicate.get();
  struct stat st {};
  struct statfs fs {};
  if (fstat(fd, &st) != 0 || fstatfs(fd, &fs) != 0) return false;
  target.device = st.st_dev;
  target.inode = st.st_ino;
  return (st.st_mode & (S_ISUID | S_ISGID)) == 0 && (fs.f_flags & ST_SYNCHRONOUS) == 0 &&
         std::max(st.st_size, position_of(fd)) <= kMostCollectedOffset &&
         !enforces_quotas(target.duplicate) && !limits_own_file_size() &&
         (file_systems::has(fs.f_type, file_systems::kInMemory)
              ? !is_limited_by("memory.max") && !is_limited_by("memory.high")
              : !is_limited_by("io.max"));
}

// The deputy may open anything: so by its own duplicate, which nobody can replace, and only if
// that is open for writing.
bool WriteTargets::open_pipe(WriteTarget& target) {
  target.kind = WriteTargetKind::kPipe;
  target.duplicate = duplicate_descriptor(pid_, target.fd_in_p);
  const int fd = target.duplicate.get();
  // A small one is so on purpose, or because its user has no pages left to enlarge it with.
  if (!takes_plain_writes(target) || fcntl(fd, F_GETPIPE_SZ) < kMostUnreadBytes) return false;
  target.nonblocking = reopen_without_blocking(target.duplicate);
  if (!lost_readers_) lost_readers_.reset(epoll_create1(EPOLL_CLOEXEC));
  // EPOLLERR is always waited for (epoll_ctl(2)). The entry ends with our description.
  epoll_event once{.events = EPOLLONESHOT, .data = {}};
  return epoll_ctl(lost_readers_.get(), EPOLL_CTL_ADD, target.nonblocking.get(), &once) == 0;
}

bool WriteTargets::holds_locks() {
  if (!holds_locks_) holds_locks_ = has_locked_descriptor(pid_);
  return *holds_locks_;
}

bool WriteTargets::is_limited_by(const std::string& cgroup_file) {
  const auto [known, is_new] = cgroup_limits_.try_emplace(cgroup_file);
  if (is_new) known->second = has_cgroup_limit(pid_, cgroup_file);
  return known->second;
}

}  // namespace drover
