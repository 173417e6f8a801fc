#include "migrate/deputy/files/file_writers.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <memory>
#include <optional>
#include <string_view>

#include "common/keepalive.h"
#include "common/owned_fd.h"
#include "common/privileges.h"
#include "common/process/memory/mapping_query.h"
#include "remote-syscall/home/files/cached_status.h"

namespace drover {
namespace {

std::optional<FileNumbers> file_behind(const std::string& link, int directory = AT_FDCWD) {
  struct statx file {};
  if (!read_cached_status(directory, link, STATX_INO, file)) return std::nullopt;
  return FileNumbers{makedev(file.stx_dev_major, file.stx_dev_minor), file.stx_ino};
}

/// The mode of a link in fd or map_files says how the file was opened (proc_pid_fd(5)).
bool is_open_to_write(const std::string& link, int directory = AT_FDCWD) {
  struct stat status {};
  return fstatat(directory, link.c_str(), &status, AT_SYMLINK_NOFOLLOW) == 0 &&
         (status.st_mode & S_IWUSR) != 0;
}

/// Of lines like "7f0-7f8 r--s ..." (proc_pid_maps(5)). Most are of private mappings.
std::string lines_of_shared(const std::string& maps) {
  constexpr std::size_t kOfSharing = 4;
  std::string shared;
  for (std::string_view rest = maps; !rest.empty();) {
    const std::string_view line = rest.substr(0, std::min(rest.find('\n'), rest.size() - 1) + 1);
    const std::size_t at = line.find(' ') + kOfSharing;
    if (at < line.size() && line[at] == 's') shared += line;
    rest.remove_prefix(line.size());
  }
  return shared;
}

/// A link in map_files keeps its mode when another mapping takes the same addresses
/// (map_files_d_revalidate() in the kernel's fs/proc/base.c). smaps knows, but is expensive.
bool may_write_by_mapping(const std::string& task, ino_t inode) {
  const auto smaps = read_proc_file(task + "/smaps");
  const auto areas = smaps ? parse_smaps(*smaps, Overlaps::kLaterWins) : smaps.error();
  return !areas || areas->empty() || std::ranges::any_of(*areas, [&](const MemoryArea& area) {
    return area.inode == inode && area.shared && area.flags.may_write;
  });
}

}  // namespace

bool WrittenFiles::may_have(FileNumbers file) const {
  if (is_incomplete_ || files_.contains(file) || inodes_.contains(file.inode)) return true;
  const auto tasks = maybe_writable_.find(file);
  return tasks != maybe_writable_.end() &&
         std::ranges::any_of(tasks->second, [&](const std::string& task) {
           return may_write_by_mapping(task, file.inode);
         });
}

bool link_leads_to(const std::string& link, FileNumbers file) { return file_behind(link) == file; }

WrittenFiles WrittenFiles::find(pid_t own) {
  WrittenFiles found;
  // Deputies have many descriptors, but to write only duplicates of those of their processes.
  const auto deputy = file_behind("/proc/self/exe");
  found.for_each_entry("/proc", [&](int directory, const std::string& name) {
    if (!deputy || file_behind(name + "/exe", directory) != deputy)
      found.look_at_process("/proc/" + name,
                            name == std::to_string(own) ? found.own_ : found.files_);
  });
  return found;
}

/// Those whose names are numbers.
void WrittenFiles::for_each_entry(const std::string& path, const Look& look) {
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(opendir(path.c_str()), closedir);
  while (directory) {
    keep_alive();
    errno = 0;
    const dirent* const entry = readdir(directory.get());
    if (entry == nullptr) break;
    ++entries_read_;
    if (std::isdigit(static_cast<unsigned char>(entry->d_name[0])) != 0)
      look(dirfd(directory.get()), entry->d_name);
  }
  note_failure(errno);
}

/// What cannot be read of a process may hide a writer, unless the process has ended.
void WrittenFiles::note_failure(int error) {
  if ((error == EACCES || error == EPERM) && !may_trace_all()) return;
  if (error != 0 && error != ENOENT && error != ESRCH) is_incomplete_ = true;
}

// A leading thread that has ended shows nothing of what the others have.
void WrittenFiles::look_at_process(const std::string& process, std::set<FileNumbers>& open) {
  if (look_at_task(process, open)) return;
  for_each_entry(process + "/task", [&](int /*directory*/, const std::string& thread) {
    const std::string task = "/proc/" + thread;  // only there it has map_files
    if (task != process) look_at_task(task, open);
  });
}

/// False if it has no memory. Descriptors first: a writer may map the file and close it meanwhile.
bool WrittenFiles::look_at_task(const std::string& task, std::set<FileNumbers>& open) {
  for_each_entry(task + "/fd", [&](int directory, const std::string& link) {
    if (const auto file =
            is_open_to_write(link, directory) ? file_behind(link, directory) : std::nullopt)
      open.insert(*file);
  });
  const ForeignRange everywhere{ForeignAddress(), ForeignAddress(UINT64_MAX)};
  if (const auto queried = query_mappings(task, everywhere, WantedMappings::kShared)) {
    for (const MemoryArea& area : *queried) look_at_mapping(task, area);
    return true;
  }
  const auto maps = read_proc_file(task + "/maps");
  if (!maps) {
    note_failure(maps.error().code);
    return true;
  }
  const auto shared = parse_maps(lines_of_shared(*maps));
  if (!shared) is_incomplete_ = true;
  if (shared)
    for (const MemoryArea& area : *shared) look_at_mapping(task, area);
  return !maps->empty();
}

// The device of a mapping is not that of stat(2) on btrfs and overlays, so its link is asked. To
// follow that takes CAP_CHECKPOINT_RESTORE; without it the inode decides.
void WrittenFiles::look_at_mapping(const std::string& task, const MemoryArea& area) {
  const std::string link =
      fmt::format("{}/map_files/{:x}-{:x}", task, area.range.start.value(), area.range.end.value());
  // The link is gone if mprotect(2) has split the mapping since.
  const bool is_writable = (area.protection & PROT_WRITE) != 0;
  if (!is_writable && !is_open_to_write(link)) return;
  const auto file = file_behind(link);
  if (!file) {
    inodes_.insert(area.inode);
  } else if (is_writable || file->inode != area.inode) {
    files_.insert(*file);
  } else {
    maybe_writable_[*file].insert(task);
  }
}

}  // namespace drover
