#include "migrate/deputy/files/file_writers.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <string_view>

#include "common/keepalive.h"

namespace drover {
namespace {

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

}  // namespace

bool link_leads_to(const std::string& link, FileNumbers file) { return file_behind(link) == file; }

WrittenFiles WrittenFiles::find(pid_t own) {
  WrittenFiles found;
  // Deputies have many descriptors, but to write only duplicates of those of their processes.
  const auto deputy = file_behind("/proc/self/exe");
  found.for_each_entry("/proc", [&](const std::filesystem::path& entry) {
    const std::string name = entry.filename();
    if (name.find_first_not_of("0123456789") != std::string::npos) return;
    if (!deputy || file_behind(entry / "exe") != deputy)
      found.look_at_process(entry, name == std::to_string(own) ? found.own_ : found.files_);
  });
  return found;
}

void WrittenFiles::for_each_entry(const std::string& directory,
                                  const std::function<void(const std::filesystem::path&)>& look) {
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end;
       at.increment(error)) {
    keep_alive();
    look(at->path());
  }
  note_failure(error.value());
}

/// What cannot be read of a process may hide a writer, unless the process has ended.
void WrittenFiles::note_failure(int error) {
  if (error != 0 && error != ENOENT && error != ESRCH) is_incomplete_ = true;
}

// A leading thread that has ended shows nothing of what the others have.
void WrittenFiles::look_at_process(const std::string& process, std::set<FileNumbers>& open) {
  if (look_at_task(process, open)) return;
  for_each_entry(process + "/task", [&](const std::filesystem::path& thread) {
    const std::string task = "/proc" / thread.filename();  // only there it has map_files
    if (task != process) look_at_task(task, open);
  });
}

/// False if it has no memory. Descriptors first: a writer may map the file and close it meanwhile.
bool WrittenFiles::look_at_task(const std::string& task, std::set<FileNumbers>& open) {
  for_each_entry(task + "/fd", [&](const std::string& link) {
    if (const auto file = is_open_to_write(link) ? file_behind(link) : std::nullopt)
      open.insert(*file);
  });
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
  if ((area.protection & PROT_WRITE) == 0 && !is_open_to_write(link)) return;
  if (const auto file = file_behind(link)) {
    files_.insert(*file);
  } else {
    inodes_.insert(area.inode);
  }
}

}  // namespace drover
