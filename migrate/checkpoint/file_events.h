// Which process changes which file on this machine, from fanotify(7). No process waits for us.
//
// A file system that can find a directory by its handle (ext4, XFS, tmpfs) is watched as a whole.
// For others, as overlayfs and subvolumes of Btrfs, the kernel refuses that (fanotify_mark(2),
// ERRORS). There all writes are still reported, with a descriptor instead of a handle, but changes
// to names only in directories that are marked one by one.
//
// CAP_SYS_ADMIN and CAP_DAC_READ_SEARCH must be permitted. They are in effect for single calls that
// look up no path, and no file is named whose directory our effective user cannot read.
#pragma once

#include <sys/fanotify.h>
#include <sys/types.h>

#include <cstddef>
#include <future>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"
#include "migrate/checkpoint/change_log.pb.h"

namespace drover::checkpoint {

struct FileEvent {
  pid_t pid = 0;
  std::string path;
  Change::Kind kind = Change::TOUCHED;
};

class FileEvents {
 public:
  static Result<FileEvents> open();

  /// False if changes to the names in it cannot be noticed.
  bool watch_directory(const std::string& path);
  /// Where directories are marked one by one: also those that are near it, and the user's.
  void watch_around(const std::string& path);

  struct Batch {
    std::vector<FileEvent> events;  ///< those for one name in their order
    bool lost = false;              ///< a queue was full
  };
  /// What has happened since the last time.
  Batch take();

  /// Entries that are looked at in one search for directories to mark.
  static constexpr std::size_t kMostSearched = 20'000;
  static constexpr std::size_t kMostDirectories = 200'000;
  /// A mount that takes longer to answer, as when its server is down, is watched once it does.
  static constexpr std::chrono::milliseconds kMountPatience{200};

 private:
  FileEvents() = default;

  void probe_mounts();
  void watch_mount(const std::string& path);
  void watch_tree(const std::string& top, dev_t device, std::size_t& left);
  void add_write(const fanotify_event_metadata& event, Batch& batch);
  void add_named(const fanotify_event_metadata& event, std::string_view info, dev_t device,
                 Batch& batch);
  std::string find_directory(dev_t device, const std::string& handle) const;
  bool may_name(const std::string& directory);

  using DirectoryId = std::pair<dev_t, std::string>;  // with its handle
  std::map<std::string, std::future<void>> probes_;   // of mounts that are yet to be watched
  OwnedFd mount_table_;
  OwnedFd whole_;   // the group for file systems that are watched as a whole
  OwnedFd writes_;  // and for writes to the others
  // A group for the directories of each of those: the kernel mixes no file systems without an id.
  std::map<dev_t, OwnedFd> marked_;
  std::map<dev_t, std::vector<std::string>> mount_points_;  // of those in whole_
  std::map<std::string, dev_t, std::less<>> devices_;       // likewise, by f_fsid
  std::map<DirectoryId, std::string> directories_;          // where they were last seen
  std::set<DirectoryId> searched_;  // by watch_around; what is new in them is marked as it comes
  std::size_t prune_at_ = kMostSearched;
  // These two hold for one batch.
  std::map<DirectoryId, std::string> found_;
  std::map<std::string, bool> readable_;
};

}  // namespace drover::checkpoint
