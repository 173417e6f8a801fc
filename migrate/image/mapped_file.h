// The file behind a mapping of another process, whatever has become of its name.
#pragma once

#include <sys/stat.h>
#include <sys/types.h>

#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "common/foreign_address.h"
#include "common/owned_fd.h"
#include "common/process/memory/memory_map.h"
#include "common/result.h"

namespace drover {

/// Opens with O_PATH the file behind `mapping`, which is the whole of one, and has this `inode`.
/// To follow its link in /proc/PID/map_files takes CAP_CHECKPOINT_RESTORE (proc_pid_map_files(5)).
/// Without that the file is found by its name, and the error is kUnmovable if it has lost that.
/// ENOENT: there is no such mapping.
Result<OwnedFd> find_mapped_file(pid_t pid, ForeignRange mapping, std::uint64_t inode);

class MappedFile {
 public:
  /// As find_mapped_file. Fails for what is no regular file, and where only the process's user may
  /// read: NFS, FUSE.
  static Result<MappedFile> open(pid_t pid, ForeignRange mapping, std::uint64_t inode);
  /// Whether `open` needs the file to have its name.
  static bool is_opened_by_name();

  /// What the kernel knows of that file: its mode, owner, device, inode, size and ctime. It is not
  /// opened for that, nor is a file server asked, which may be the very process that stands still.
  static Result<struct stat> status_of(pid_t pid, ForeignRange mapping, std::uint64_t inode);

  /// Reads whole pages as a mapping shows them: the last one is filled up with zeros, and one
  /// behind that is an error.
  Status read(std::uint64_t offset, std::span<std::byte> into) const;

  /// Then a mapping may show the file as it was before it was first written to (the kernel's
  /// overlayfs.rst, "Non-standard behavior").
  bool is_on_overlay() const;

  const OwnedFd& descriptor() const { return file_; }

 private:
  explicit MappedFile(OwnedFd file) : file_(std::move(file)) {}

  OwnedFd file_;
};

/// Whether the process has a lease on a file (fcntl(2), F_SETLEASE): to open that file would send
/// it a signal.
bool holds_file_lease(pid_t pid);

/// The inodes on which anybody has a lease, also one that only a mapping keeps up. To find that out
/// takes the kernel milliseconds, in which no file is locked (locks_start() in its fs/locks.c).
std::set<std::uint64_t> leased_inodes();

/// Which of the files that a process has mapped cannot be opened without breaking a lease. Asks the
/// kernel only when it has to, and once.
class LeasedFiles {
 public:
  LeasedFiles(pid_t pid, const std::vector<MemoryArea>& areas);

  bool may_have(const MemoryArea& area);

 private:
  pid_t pid_;
  std::set<std::uint64_t> code_;
  std::optional<bool> holds_one_;
  std::optional<std::set<std::uint64_t>> leased_;
};

}  // namespace drover
