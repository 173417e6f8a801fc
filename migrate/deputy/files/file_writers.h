// Who on this node can write to a file, as /proc shows it.
//
// A read lease (fcntl(2), F_SETLEASE) would tell at once, but only the file's owner or somebody
// with CAP_LEASE gets one, and while it lasts another process's open(2) waits or fails, and its
// holder gets a signal. /proc disturbs nobody. It does not show the kernel's own writers (nfsd,
// loop devices), descriptors on their way through a socket, or processes outside our PID namespace.
// Without root, it shows only the dumpable processes of our own user.
#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <set>
#include <string>

#include "common/process/memory/memory_map.h"

namespace drover {

/// A file as stat(2) names it.
struct FileNumbers {
  dev_t device = 0;
  ino_t inode = 0;

  bool operator==(const FileNumbers&) const = default;
  bool operator<(const FileNumbers& other) const {
    return device != other.device ? device < other.device : inode < other.inode;
  }
};

/// Whether a link of /proc/PID/fd leads to this file. Asks no file server, which may be the
/// program.
bool link_leads_to(const std::string& link, FileNumbers file);

/// The files that any process has open for writing, or of which it has a shared mapping that is or
/// can be made writable.
class WrittenFiles {
 public:
  /// Looks at all descriptors and mappings of all processes, and calls keep_alive() meanwhile.
  static WrittenFiles find(pid_t own);

  /// Also if that cannot be told. The descriptors of the `own` process do not count.
  bool may_have(FileNumbers file) const;
  /// Whether it has one of those.
  bool is_open_in_own(FileNumbers file) const { return own_.contains(file); }
  /// How many processes, threads and descriptors it took to find them.
  std::uint64_t entries_read() const { return entries_read_; }

 private:
  using Look = std::function<void(int directory, const std::string& name)>;

  void for_each_entry(const std::string& path, const Look& look);
  void note_failure(int error);
  void look_at_process(const std::string& process, std::set<FileNumbers>& open);
  bool look_at_task(const std::string& task, std::set<FileNumbers>& open);
  void look_at_mapping(const std::string& task, const MemoryArea& area);

  std::set<FileNumbers> files_;
  std::set<FileNumbers> own_;
  std::set<ino_t> inodes_;  // of files whose device is not known
  /// Tasks with a mapping that is not writable, but whose link says that it may become so.
  std::map<FileNumbers, std::set<std::string>> maybe_writable_;
  std::uint64_t entries_read_ = 0;
  bool is_incomplete_ = false;
};

}  // namespace drover
