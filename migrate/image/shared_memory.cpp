#include "migrate/image/shared_memory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "common/keepalive.h"
#include "common/owned_fd.h"
#include "migrate/image/capture.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

/// All of it is read, for no page map tells what is in it: pages of others, and those in swap,
/// count.
constexpr std::uint64_t kMostToMove = 1 << 30;

/// The inodes of which a part is mapped twice. Two views of the same memory would be two memories
/// elsewhere.
std::vector<std::uint64_t> mapped_twice(std::vector<MemoryArea> areas) {
  std::ranges::sort(areas, {},
                    [](const MemoryArea& a) { return std::pair(a.inode, a.file_offset); });
  std::vector<std::uint64_t> inodes;
  for (std::size_t i = 1; i < areas.size(); ++i) {
    const MemoryArea& before = areas[i - 1];
    if (areas[i].inode == before.inode &&
        areas[i].file_offset < before.file_offset + before.range.size())
      inodes.push_back(before.inode);
  }
  return inodes;
}

/// Of the file system in which the kernel keeps shared memory that has no name (mm/shmem.c): what
/// MAP_SHARED | MAP_ANONYMOUS, memfds and System V segments have.
std::optional<std::uint64_t> device_of_unnamed() {
  const OwnedFd memory(memfd_create("device", MFD_CLOEXEC));
  struct stat st {};
  if (!memory || fstat(memory.get(), &st) != 0) return std::nullopt;
  return st.st_dev;
}

/// Whether a file can also be had by a descriptor.
bool is_memfd(const MemoryArea& area) { return area.name != "/dev/zero"; }

/// Adds the inodes on that device that the process has mapped.
Status add_mapped(pid_t pid, std::uint64_t device, std::vector<std::uint64_t>& inodes) {
  DROVER_TRY(const std::string maps, read_proc_file(fmt::format("/proc/{}/maps", pid)));
  const std::string shown = fmt::format(" {:02x}:{:02x} ", major(device), minor(device));
  for (auto at = maps.find(shown); at != std::string::npos; at = maps.find(shown, at + 1))
    inodes.push_back(std::strtoull(&maps[at + shown.size()], nullptr, 10));
  return {};
}

/// The same for those of which it has a descriptor.
Status add_opened(pid_t pid, std::uint64_t device, std::vector<std::uint64_t>& inodes) {
  std::error_code error;
  const std::string path = fmt::format("/proc/{}/fd", pid);
  for (std::filesystem::directory_iterator at(path, error), end; !error && at != end;
       at.increment(error)) {
    keep_alive();
    // Without asking a file server: that may be the very process that stands still for its move.
    struct statx st {};
    if (statx(AT_FDCWD, at->path().c_str(), AT_STATX_DONT_SYNC, STATX_INO, &st) == 0 &&
        makedev(st.stx_dev_major, st.stx_dev_minor) == device)
      inodes.push_back(st.stx_ino);
  }
  return error ? Status(Error{error.value(), "read " + path}) : Status{};
}

}  // namespace

bool may_be_unshared(const MemoryArea& area) {
  static const std::optional<std::uint64_t> unnamed = device_of_unnamed();
  return area.shared && area.flags.may_write && area.deleted && area.device == unnamed &&
         !area.name.starts_with("/SYSV");
}

Status OthersWithMemory::mark(std::vector<MemoryArea>& areas) {
  std::vector<MemoryArea> own;
  std::ranges::copy_if(areas, std::back_inserter(own), may_be_unshared);
  Status all_looked_at;
  if (!own.empty()) {
    DROVER_TRY(const auto unknown, look_for(own));
    if (unknown) all_looked_at = unknown->within("find the processes that share its memory");
  }
  std::uint64_t to_move = 0;
  std::uint64_t at_home = 0;
  for (MemoryArea& area : areas) {
    if (area.special() || !area.shared || !area.flags.may_write) continue;
    const bool is_little = area.range.size() <= kMostMemoryAtHome;
    const bool others_have =
        may_be_unshared(area) && (shared_.contains(area.inode) || (!all_looked_at && is_little));
    area.stays_home = others_have || !is_written_back(area);
    (area.stays_home ? at_home : to_move) += area.range.size();
    if (at_home > kMostMemoryAtHome) {
      return unmovable(fmt::format("more than {} KB of its writable memory is shared ({} at {:#x})",
                                   kMostMemoryAtHome >> 10, area.name, area.range.start.value()));
    }
  }
  if (to_move > kMostToMove) return unmovable("it has more than 1 GB of shared writable memory");
  return to_move > kMostMemoryAtHome ? all_looked_at : Status();
}

Result<std::optional<Error>> OthersWithMemory::look_for(const std::vector<MemoryArea>& areas) {
  for (const std::uint64_t inode : mapped_twice(areas)) shared_.insert(inode);
  const Sought sought{areas.front().device, std::ranges::any_of(areas, is_memfd)};
  for (const MemoryArea& area : areas) {
    if (inodes_.insert(area.inode).second) without_.clear();  // it was not looked for
  }
  DROVER_TRY(const auto processes, glance_at_processes());
  std::optional<Error> unknown;
  for (const ProcessGlance& other : processes) {
    keep_alive();
    if (without_.contains({other.pid, other.start_ticks})) continue;
    if (!look_at(other.pid, sought, unknown)) without_.emplace(other.pid, other.start_ticks);
  }
  return unknown;
}

/// Whether it has any of them, or may have.
bool OthersWithMemory::look_at(pid_t other, Sought sought, std::optional<Error>& unknown) {
  bool has_any = false;
  const auto note = [&](const Status& read) {
    if (read || read.error().code == ENOENT || read.error().code == ESRCH) return;  // it has ended
    unknown = read.error();
    has_any = true;
  };
  std::vector<std::uint64_t> its;
  if (other != pid_) note(add_mapped(other, sought.device, its));
  if (sought.has_memfd) note(add_opened(other, sought.device, its));
  for (const std::uint64_t inode : its) {
    if (!inodes_.contains(inode)) continue;
    shared_.insert(inode);
    has_any = true;
  }
  return has_any;
}

}  // namespace drover
