#include "migrate/image/known_digests.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <linux/major.h>
#include <sys/mman.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <string_view>
#include <thread>
#include <utility>

#include "common/clock.h"
#include "common/file_systems.h"
#include "common/keepalive.h"
#include "common/kernel_file.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

constexpr std::int64_t kNanosecondsInSecond = 1'000'000'000;

template <class T>
std::uint64_t hash_of_bytes(const T& value) {
  static_assert(std::has_unique_object_representations_v<T>);
  return std::hash<std::string_view>()({reinterpret_cast<const char*>(&value), sizeof value});
}

struct DigestEntry {
  FilePart part;
  PartDigest digest;
  std::uint64_t scope = 0;  ///< KnownDigests::scope_of
  std::uint64_t check = 0;  ///< tells an entry that two have written at once, or none has

  std::uint64_t due_check() const { return hash_of_bytes(part) ^ hash_of_bytes(digest) ^ scope; }
  bool is_whole() const { return part.length != 0 && check == due_check(); }
};

using DigestBucket = std::array<DigestEntry, 8>;
constexpr std::size_t kDigestBuckets = 4096;
constexpr off_t kDigestTableSize = kDigestBuckets * sizeof(DigestBucket);
constexpr int kDigestTableSeals = F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL;

off_t bucket_offset(const FilePart& part) {
  return static_cast<off_t>(hash_of_bytes(part) % kDigestBuckets * sizeof(DigestBucket));
}

DigestBucket read_bucket(const OwnedFd& table, const FilePart& part) {
  DigestBucket bucket{};
  if (!table || pread(table.get(), &bucket, sizeof bucket, bucket_offset(part)) < 0) return {};
  return bucket;
}

/// By the wall clock.
std::int64_t started_ns(const ProcessStatus& process) {
  const std::int64_t tick_ns = kNanosecondsInSecond / sysconf(_SC_CLK_TCK);
  return now_ns(CLOCK_REALTIME) - now_ns(CLOCK_BOOTTIME) +
         static_cast<std::int64_t>(process.start_ticks) * tick_ns;
}

/// With an ACL, the group's bits are the most that any named user may do (acl(5)).
bool only_root_may_write(const OwnedFd& file) {
  struct stat status {};
  if (fstat(file.get(), &status) != 0 || status.st_uid != 0 || (status.st_mode & S_IWOTH) != 0)
    return false;
  return (status.st_mode & S_IWGRP) == 0 ||
         (status.st_gid == 0 && fgetxattr(file.get(), "system.posix_acl_access", nullptr, 0) < 0 &&
          (errno == ENODATA || errno == EOPNOTSUPP));
}

bool is_old_and_only_roots(const OwnedFd& file, const FilePart& part) {
  static const std::int64_t first_ns = [] {
    const auto first = read_process(1);
    return first ? started_ns(*first) : 0;
  }();
  return part.changed_ns < first_ns && only_root_may_write(file);
}

/// 0 if it is not known.
std::uint64_t mount_at(int base, const std::string& path) {
  struct statx seen {};
  statx(base, path.c_str(), AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &seen);
  return seen.stx_mnt_id;
}

bool is_on_root_mount(const OwnedFd& file) {
  return mount_at(file.get(), "") == mount_at(AT_FDCWD, "/");
}

// Without all three flags the kernel may leave pages out (sync_file_range() in fs/sync.c).
bool write_back(const OwnedFd& file, const FilePart& part) {
  constexpr std::uint64_t kPiece = 16 << 20;
  for (std::uint64_t done = 0; done < part.length; done += kPiece) {
    if (sync_file_range(file.get(), static_cast<off_t>(part.offset + done),
                        static_cast<off_t>(std::min(kPiece, part.length - done)),
                        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
                            SYNC_FILE_RANGE_WAIT_AFTER) != 0) {
      return false;
    }
    keep_alive();
  }
  return true;
}

}  // namespace

FilePart FilePart::of(const struct stat& file, std::uint64_t offset, std::uint64_t length) {
  const std::int64_t changed_ns = file.st_ctim.tv_sec * kNanosecondsInSecond + file.st_ctim.tv_nsec;
  return {file.st_dev, file.st_ino, file.st_size, changed_ns, offset, length};
}

Result<OwnedFd> KnownDigests::make_table() {
  OwnedFd table(memfd_create("drover-digests", MFD_CLOEXEC | MFD_ALLOW_SEALING));
  if (!table || ftruncate(table.get(), kDigestTableSize) != 0 ||
      fcntl(table.get(), F_ADD_SEALS, kDigestTableSeals) != 0) {
    return errno_error("create the digest table");
  }
  return table;
}

Result<OwnedFd> KnownDigests::open_table(const std::string& path) {
  OwnedFd table(open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  if (!table || ftruncate(table.get(), kDigestTableSize) != 0) return errno_error(path);
  return table;
}

KnownDigests::KnownDigests(OwnedFd table, std::chrono::nanoseconds least_age)
    : least_age_(least_age) {
  struct stat status {};
  if (fstat(table.get(), &status) == 0 && status.st_size == kDigestTableSize)
    table_ = std::move(table);
}

void KnownDigests::use_for(pid_t pid) {
  const std::uint64_t root = mount_at(AT_FDCWD, fmt::format("/proc/{}/root", pid));
  if (root == mount_at(AT_FDCWD, "/")) return;
  auto process = read_process(pid);
  if (!process) return;
  sandbox_.emplace(Sandbox{process->owner(), 0, root, MountTable(pid), MountTable(getpid())});
  for (; process && process->nested; process = read_process(process->parent))
    if (process->nested_init) sandbox_->started_ns = started_ns(*process);
}

/// Who may use an entry: 0 is everybody.
std::uint64_t KnownDigests::scope_of(const FilePart& part) const {
  if (major(part.device) == LOOP_MAJOR)
    return read_kernel_number(
               fmt::format("/sys/dev/block/{}:{}/diskseq", LOOP_MAJOR, minor(part.device)))
        .value_or(0);
  const bool may_be_containers =
      major(part.device) == 0 && sandbox_ && part.changed_ns < sandbox_->started_ns;
  return may_be_containers ? std::uint64_t{sandbox_->owner} + 1 : 0;
}

bool KnownDigests::is_settled_on_overlay(const OwnedFd& file, const FilePart& part) const {
  if (is_on_root_mount(file)) return is_old_and_only_roots(file, part);
  if (!sandbox_) return false;
  sandbox_->mounts.refresh();
  sandbox_->own_mounts.refresh();
  const std::uint64_t mount = mount_at(file.get(), "");
  if (sandbox_->mounts.is_same_file_system(mount, sandbox_->own_mounts, mount_at(AT_FDCWD, "/")))
    return is_old_and_only_roots(file, part);
  struct stat status {};
  return fstat(file.get(), &status) == 0 && status.st_mtim.tv_nsec == 0 &&
         mount == sandbox_->root_mount && scope_of(part) != 0 &&
         part.changed_ns % kNanosecondsInSecond != 0;
}

std::optional<PartDigest> KnownDigests::find(const FilePart& part) const {
  for (const DigestEntry& entry : read_bucket(table_, part))
    if (entry.part == part && entry.is_whole() &&
        (entry.scope == 0 || entry.scope == scope_of(part)))
      return entry.digest;
  return std::nullopt;
}

// The lock is the process's, since all share one open file description (fcntl(2)). Its holder may
// be stuck on a disk, so it is not waited for without end.
std::optional<PartDigest> KnownDigests::find_or(const FilePart& part,
                                                const Compute& compute) const {
  constexpr std::uint64_t kWorthWaitingBytes = 1 << 20;
  constexpr std::chrono::milliseconds kLeastPause{5}, kMostPause{100}, kPatience{3000};
  constexpr std::uint64_t kSlowestBytesPerSecond = 4 << 20;
  constexpr int kLateOneIn = 8;
  if (const auto found = find(part)) return found;
  if (part.length < kWorthWaitingBytes) return compute();
  const auto set_lock = [&](short kind) {
    struct flock lock {
      kind, SEEK_SET, bucket_offset(part), 1, 0
    };
    return fcntl(table_.get(), F_SETLK, &lock) == 0 || errno != EAGAIN;
  };
  const auto began = std::chrono::steady_clock::now();
  const auto bytes = std::min(part.length, static_cast<std::uint64_t>(part.file_size));
  while (!set_lock(F_WRLCK) && !find(part)) {
    const auto waited = std::chrono::steady_clock::now() - began;
    if (waited > kPatience + std::chrono::seconds(bytes / kSlowestBytesPerSecond)) break;
    keep_alive();
    std::this_thread::sleep_for(
        std::clamp<std::chrono::nanoseconds>(waited / kLateOneIn, kLeastPause, kMostPause));
  }
  auto digest = find(part);
  if (!digest) digest = compute();
  set_lock(F_UNLCK);
  return digest;
}

bool KnownDigests::watch(const OwnedFd& file, const FilePart& part) const {
  struct statfs system {};
  if (!table_ || now_ns(CLOCK_REALTIME) - part.changed_ns < least_age_.count() ||
      fstatfs(file.get(), &system) != 0) {
    return false;
  }
  if (file_systems::has(system.f_type, file_systems::kCtimeTellsChanges))
    return (major(part.device) != LOOP_MAJOR || is_on_root_mount(file)) && write_back(file, part);
  if (system.f_type == OVERLAYFS_SUPER_MAGIC) return is_settled_on_overlay(file, part);
  return file_systems::has(system.f_type, file_systems::kImageByKernel) &&
         major(part.device) == LOOP_MAJOR && scope_of(part) != 0;
}

void KnownDigests::remember(const FilePart& part, const PartDigest& digest) const {
  const DigestBucket bucket = read_bucket(table_, part);
  const auto* const unused = std::ranges::find_if_not(bucket, &DigestEntry::is_whole);
  const auto slot = static_cast<std::size_t>(
      unused != bucket.end() ? unused - bucket.begin() : now_ns(CLOCK_MONOTONIC) / 1000);
  DigestEntry entry{part, digest, scope_of(part)};
  entry.check = entry.due_check();
  const off_t at = bucket_offset(part) + static_cast<off_t>(slot % bucket.size() * sizeof entry);
  // If that fails, the file is read again next time.
  [[maybe_unused]] const ssize_t written = pwrite(table_.get(), &entry, sizeof entry, at);
}

void KnownDigests::forget(const FilePart& part) const {
  DigestBucket bucket = read_bucket(table_, part);
  if (std::ranges::find(bucket, part, &DigestEntry::part) == bucket.end()) return;
  for (DigestEntry& entry : bucket)
    if (entry.part == part) entry = {};
  [[maybe_unused]] const ssize_t written =
      pwrite(table_.get(), &bucket, sizeof bucket, bucket_offset(part));
}

}  // namespace drover
