#include "migrate/deputy/file_writers.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <filesystem>
#include <optional>

#include "common/keepalive.h"
#include "common/process/memory_map.h"

namespace drover {
namespace {

/// What cannot be read of a process may hide a writer, unless the process has ended.
bool may_hide_writer(int error) { return error != 0 && error != ENOENT && error != ESRCH; }

/// Whether `writes` holds for an entry of a directory of /proc, or may for one that was not read.
template <class Predicate>
bool any_entry_writes(const std::string& directory, const Predicate& writes) {
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end;
       at.increment(error)) {
    keep_alive();
    if (writes(at->path())) return true;
  }
  return may_hide_writer(error.value());
}

std::optional<FileNumbers> file_behind(const std::string& link) {
  struct statx file {};
  if (statx(AT_FDCWD, link.c_str(), AT_STATX_DONT_SYNC, STATX_INO, &file) != 0) return std::nullopt;
  return FileNumbers{makedev(file.stx_dev_major, file.stx_dev_minor), file.stx_ino};
}

/// The mode of a link in fd or map_files says how the file was opened (proc_pid_fd(5)).
bool is_open_to_write(const std::string& link) {
  struct stat status {};
  return lstat(link.c_str(), &status) == 0 && (status.st_mode & S_IWUSR) != 0;
}

// The device of a mapping is not that of stat(2) on btrfs and overlays, so its link is asked. To
// follow that takes CAP_CHECKPOINT_RESTORE; without it the inode decides.
bool writes_by_mapping(const std::string& process, const MemoryArea& area, FileNumbers file) {
  if (!area.shared || area.inode != file.inode) return false;
  const std::string link = fmt::format("{}/map_files/{:x}-{:x}", process, area.range.start.value(),
                                       area.range.end.value());
  // The link is gone if mprotect(2) has split the mapping since.
  return ((area.protection & PROT_WRITE) != 0 || is_open_to_write(link)) &&
         file_behind(link).value_or(file) == file;
}

/// Nothing if it has no memory. Descriptors first: a writer may map the file and close it
/// meanwhile.
std::optional<bool> task_writes(const std::string& task, FileNumbers file) {
  const auto by_descriptor = [&](const std::string& link) {
    return is_open_to_write(link) && link_leads_to(link, file);
  };
  if (any_entry_writes(task + "/fd", by_descriptor)) return true;
  const auto maps = read_proc_file(task + "/maps");
  if (!maps) return may_hide_writer(maps.error().code);
  if (maps->empty()) return std::nullopt;
  if (maps->find(fmt::format(" {} ", file.inode)) == std::string::npos) return false;
  const auto areas = parse_maps(*maps);
  return !areas || std::ranges::any_of(*areas, [&](const MemoryArea& area) {
    return writes_by_mapping(task, area, file);
  });
}

// A leading thread that has ended shows nothing of what the others have.
bool process_writes(const std::string& process, FileNumbers file) {
  if (const auto writes = task_writes(process, file)) return *writes;
  return any_entry_writes(process + "/task", [&](const std::filesystem::path& thread) {
    const std::string task = "/proc" / thread.filename();  // only there it has map_files
    return task != process && task_writes(task, file).value_or(false);
  });
}

}  // namespace

bool link_leads_to(const std::string& link, FileNumbers file) { return file_behind(link) == file; }

bool may_have_writer(FileNumbers file) {
  return any_entry_writes("/proc", [&](const std::filesystem::path& entry) {
    const bool is_process =
        entry.filename().native().find_first_not_of("0123456789") == std::string::npos;
    return is_process && process_writes(entry, file);
  });
}

}  // namespace drover
