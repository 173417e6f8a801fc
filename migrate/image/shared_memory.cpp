#include "migrate/image/shared_memory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <sstream>

#include "common/keepalive.h"
#include "common/owned_fd.h"
#include "common/privileges.h"
#include "common/process/memory/page_set.h"
#include "common/process/proc_status.h"
#include "common/reason.h"
#include "migrate/image/capture.h"
#include "migrate/image/mapped_file.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

/// All of it is read, for no page map tells what is in it: pages of others, and those in swap,
/// count. So does each view of the same pages, since views that overlap in part are all sent.
constexpr std::uint64_t kMostToMove = 1 << 30;

/// Of the file system in which the kernel keeps shared memory that has no name (mm/shmem.c): what
/// MAP_SHARED | MAP_ANONYMOUS, memfds and System V segments have.
std::optional<std::uint64_t> device_of_unnamed() {
  const OwnedFd memory(memfd_create("device", MFD_CLOEXEC));
  struct stat st {};
  if (!memory || fstat(memory.get(), &st) != 0) return std::nullopt;
  return st.st_dev;
}

/// Whether there can be a descriptor of memory that may be unshared.
bool may_be_open(const MemoryArea& area) { return area.deleted && area.name != "/dev/zero"; }

std::string name_and_address(const MemoryArea& area) {
  return fmt::format("{} at {:#x}", area.name, area.range.start.value());
}

Error too_much_is_shared(const MemoryArea& area) {
  const bool is_system_v = area.name.starts_with("/SYSV");
  return unmovable(fmt::format("more than {} KB of its writable memory is shared ({}{})",
                               kMostMemoryAtHome >> 10, is_system_v ? "the System V segment " : "",
                               name_and_address(area)),
                   is_system_v ? Reason::kSystemVMemory : Reason::kSharedMemory);
}

using SharedFiles = std::vector<std::pair<std::uint64_t, std::uint64_t>>;  // device, inode

/// Adds the files on these devices that the process has mapped.
Status add_mapped(pid_t pid, const std::set<std::uint64_t>& devices, SharedFiles& files) {
  DROVER_TRY(const std::string maps, read_proc_file(fmt::format("/proc/{}/maps", pid)));
  for (const std::uint64_t device : devices) {
    const std::string shown = fmt::format(" {:02x}:{:02x} ", major(device), minor(device));
    for (auto at = maps.find(shown); at != std::string::npos; at = maps.find(shown, at + 1))
      files.emplace_back(device, std::strtoull(&maps[at + shown.size()], nullptr, 10));
  }
  return {};
}

/// Calls `use` with the number and the status of each descriptor that the process has.
Status for_each_open_file(pid_t pid,
                          const std::function<void(const std::string&, const struct statx&)>& use) {
  std::error_code error;
  const std::string path = fmt::format("/proc/{}/fd", pid);
  for (std::filesystem::directory_iterator at(path, error), end; !error && at != end;
       at.increment(error)) {
    keep_alive();
    // Without asking a file server: that may be the very process that stands still for its move.
    struct statx st {};
    if (statx(AT_FDCWD, at->path().c_str(), AT_STATX_DONT_SYNC, STATX_INO | STATX_TYPE, &st) == 0)
      use(at->path().filename(), st);
  }
  return error ? Status(Error{error.value(), "read " + path}) : Status{};
}

/// Adds the files of which it has a descriptor.
Status add_opened(pid_t pid, SharedFiles& files) {
  return for_each_open_file(pid, [&](const std::string&, const struct statx& file) {
    files.emplace_back(makedev(file.stx_dev_major, file.stx_dev_minor), file.stx_ino);
  });
}

/// Whether descriptors wait in one of its sockets (unix(7), SCM_RIGHTS). The kernel shows how many,
/// but not which (unix_show_fdinfo() in its net/unix/af_unix.c).
bool has_descriptors_to_receive(pid_t pid) {
  bool has_any = false;
  static_cast<void>(for_each_open_file(pid, [&](const std::string& fd, const struct statx& file) {
    if (has_any || !S_ISSOCK(file.stx_mode)) return;
    auto info = read_proc_file(fmt::format("/proc/{}/fdinfo/{}", pid, fd));
    has_any = info && ProcStatus(*std::move(info)).decimal("scm_fds").value_or(0) > 0;
  }));
  return has_any;
}

std::optional<uid_t> user_of_process(pid_t pid) {
  struct stat folder {};
  if (stat(fmt::format("/proc/{}", pid).c_str(), &folder) != 0) return std::nullopt;
  return folder.st_uid;
}

/// The devices of the tmpfs mounts that the process sees (proc(5), /proc/pid/mountinfo).
std::set<std::uint64_t> tmpfs_devices(pid_t pid) {
  std::set<std::uint64_t> devices;
  std::ifstream mounts(fmt::format("/proc/{}/mountinfo", pid));
  for (std::string line; std::getline(mounts, line);) {
    std::string mount, parent;
    unsigned major_number = 0, minor_number = 0;
    char colon = 0;
    if (line.find(" - tmpfs ") != std::string::npos &&
        std::istringstream(line) >> mount >> parent >> major_number >> colon >> minor_number)
      devices.insert(makedev(major_number, minor_number));
  }
  return devices;
}

/// Whether a removed file on tmpfs, of which so many bytes are mapped, can move. The kernel calls a
/// mapping deleted even if the file has another name, as glibc's named semaphores do. And a move
/// fills the holes of the file, which must not use up its file system.
Result<bool> can_move_removed_file(pid_t pid, const MemoryArea& area, std::uint64_t bytes) {
  DROVER_TRY(const OwnedFd found, find_mapped_file(pid, area.range, area.inode));
  struct stat file {};
  struct statfs system {};
  if (fstat(found.get(), &file) != 0 || fstatfs(found.get(), &system) != 0)
    return errno_error("stat " + area.name);
  const std::uint64_t filled = static_cast<std::uint64_t>(file.st_blocks) * 512;
  const std::uint64_t holes = bytes - std::min(bytes, filled);
  const std::uint64_t room = system.f_bavail * static_cast<std::uint64_t>(system.f_bsize);
  return file.st_nlink == 0 && (system.f_blocks == 0 || 2 * holes <= room);
}

}  // namespace

/// A file of which the process has a shared mapping that is or may become writable.
struct OthersWithMemory::Object {
  std::vector<MemoryArea*> views;
  std::uint64_t mapped_bytes = 0;
  PageSet offsets;
  bool has_other_views = false;  // private ones, or those that can never be writable
  bool may_move = false;         // as far as its kind says

  bool is_aliased() const { return mapped_bytes > offsets.bytes(); }
  bool is_little() const { return mapped_bytes <= kMostMemoryAtHome; }

  static std::map<FileId, Object> all_of(std::vector<MemoryArea>& areas) {
    std::map<FileId, Object> objects;
    const auto is_view = [](const MemoryArea& a) {
      return !a.special() && a.shared && a.flags.may_write;
    };
    for (MemoryArea& area : areas) {
      if (!is_view(area)) continue;
      Object& object = objects[{area.device, area.inode}];
      object.views.push_back(&area);
      object.mapped_bytes += area.range.size();
      const ForeignAddress offset(area.file_offset);
      object.offsets.add({offset, offset + area.range.size()});
    }
    for (const MemoryArea& area : areas) {
      const auto object = objects.find({area.device, area.inode});
      if (area.file_backed() && !is_view(area) && object != objects.end())
        object->second.has_other_views = true;
    }
    return objects;
  }
};

bool may_be_unshared(const MemoryArea& area) {
  return area.shared && area.flags.may_write && area.deleted && !area.name.starts_with("/SYSV");
}

bool is_unnamed_memory(const MemoryArea& area) {
  static const std::optional<std::uint64_t> unnamed = device_of_unnamed();
  return may_be_unshared(area) && area.device == unnamed;
}

Status OthersWithMemory::mark(std::vector<MemoryArea>& areas) {
  std::map<FileId, Object> objects = Object::all_of(areas);
  DROVER_TRY(std::optional<Error> unknown, find_owners(objects));
  if (unknown) unknown = unknown->within("find the processes that share its memory");
  std::uint64_t to_move = 0;
  std::uint64_t at_home = 0;
  bool moves_unchecked = false;
  for (const auto& [file, object] : objects) {
    const MemoryArea& first = *object.views.front();
    const bool is_unchecked = unknown && may_be_unshared(first);
    const std::optional<Error> why = why_it_stays(object);
    const bool stays = why || (is_unchecked && object.is_little());
    moves_unchecked = moves_unchecked || (is_unchecked && !stays);
    for (MemoryArea* view : object.views) view->stays_home = stays;
    (stays ? at_home : to_move) += object.mapped_bytes;
    if (at_home > kMostMemoryAtHome) return why ? *why : too_much_is_shared(first);
  }
  if (to_move > kMostToMove) return unmovable("it has more than 1 GB of shared writable memory");
  return moves_unchecked ? Status(*unknown) : Status();
}

/// The words are for the case that the object is too large to stay home.
std::optional<Error> OthersWithMemory::why_it_stays(const Object& object) const {
  const MemoryArea& first = *object.views.front();
  const FileId file{first.device, first.inode};
  if (!object.may_move || shared_.contains(file)) return too_much_is_shared(first);
  if (open_.contains(file))
    return unmovable("it keeps a descriptor of its shared memory open, by which others can reach " +
                         name_and_address(first),
                     Reason::kSharedDescriptor);
  if (receiver_ && may_be_open(first))
    return unmovable(fmt::format("process {} has yet to receive a descriptor, which may be of {}",
                                 *receiver_, name_and_address(first)),
                     Reason::kSharedDescriptor);
  if (object.has_other_views)
    return unmovable(
        "it has also mapped its shared memory privately or read-only: " + name_and_address(first),
        Reason::kMixedViews);
  return std::nullopt;
}

// A little file that is mapped once is a semaphore or a counter as a rule, and not worth a search.
Result<std::optional<Error>> OthersWithMemory::find_owners(std::map<FileId, Object>& objects) {
  std::optional<Error> unknown;
  std::optional<std::set<std::uint64_t>> on_tmpfs;
  std::vector<const MemoryArea*> sought;
  for (auto& [file, object] : objects) {
    const MemoryArea& first = *object.views.front();
    const bool is_removed_file = may_be_unshared(first) && !is_unnamed_memory(first);
    // The inode number of a System V segment is its ID, and can be that of a memfd as well.
    const auto is_of_kind = [](const MemoryArea* view) { return is_written_back(*view); };
    object.may_move = !is_removed_file && std::ranges::all_of(object.views, is_of_kind);
    if (is_removed_file && (object.is_aliased() || !object.is_little())) {
      if (!on_tmpfs) on_tmpfs = tmpfs_devices(pid_);
      if (!on_tmpfs->contains(first.device)) continue;
      const Result<bool> can = can_move_removed_file(pid_, first, object.offsets.bytes());
      if (!can) unknown = can.error();
      object.may_move = !can || *can;
    }
    if (object.may_move && may_be_unshared(first)) sought.push_back(&first);
  }
  if (!sought.empty()) DROVER_CHECK(look_for(sought, unknown));
  return unknown;
}

Status OthersWithMemory::look_for(const std::vector<const MemoryArea*>& areas,
                                  std::optional<Error>& unknown) {
  Sought sought;
  for (const MemoryArea* area : areas) {
    sought.devices.insert(area->device);
    if (may_be_open(*area)) sought.may_be_open = true;
    if (files_.emplace(area->device, area->inode).second) without_.clear();  // not looked for yet
  }
  if (!may_trace_all()) {
    unknown = unmovable("only an installed Drover can see all of them", Reason::kSharedMemory);
    return {};
  }
  DROVER_TRY(const auto processes, glance_at_processes());
  receiver_.reset();
  const std::optional<uid_t> user = user_of_process(pid_);
  for (const ProcessGlance& other : processes) {
    keep_alive();
    if (without_.contains({other.pid, other.start_ticks})) continue;
    // Daemons of root keep descriptors in their sockets for good, as systemd and migrated do.
    const bool counts = other.pid == pid_ || (user != 0U && user_of_process(other.pid) == user);
    const bool may_receive = sought.may_be_open && counts && has_descriptors_to_receive(other.pid);
    if (may_receive) receiver_ = other.pid;
    if (!look_at(other.pid, sought, unknown) && !may_receive)
      without_.emplace(other.pid, other.start_ticks);
  }
  return {};
}

/// Whether it has any of them, or may have.
bool OthersWithMemory::look_at(pid_t other, const Sought& sought, std::optional<Error>& unknown) {
  bool has_any = false;
  const auto note = [&](const Status& read) {
    if (read || read.error().code == ENOENT || read.error().code == ESRCH) return;  // it has ended
    unknown = read.error();
    has_any = true;
  };
  SharedFiles its;
  // In this order, because a process may map a file and close it meanwhile.
  if (sought.may_be_open) note(add_opened(other, its));
  if (other != pid_) note(add_mapped(other, sought.devices, its));
  for (const FileId& file : its) {
    if (!files_.contains(file)) continue;
    (other == pid_ ? open_ : shared_).insert(file);
    has_any = true;
  }
  return has_any;
}

}  // namespace drover
