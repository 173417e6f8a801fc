// Which process changes which file on this machine, from fanotify(7). No process waits for us.
//
// A file system that can find a directory by its handle (ext4, XFS, tmpfs) is watched as a whole.
// For others, as overlayfs, NFS and subvolumes of Btrfs, the kernel refuses that (fanotify_mark(2),
// ERRORS). There the directories are searched for and marked one by one, by inotify where fanotify
// refuses that too. Writes through a descriptor are also reported outside those directories, with a
// descriptor instead of a handle. But not on NFS: such an event holds its file while it is queued,
// and a file that is removed meanwhile stays under another name, so that rmdir(2) fails.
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
#include "migrate/checkpoint/changes/inotify_events.h"
#include "migrate/checkpoint/changes/search_queue.h"
#include "migrate/checkpoint/changes/watched_directories.h"

namespace drover::checkpoint {

struct FileEvent {
  pid_t pid = 0;
  /// Empty if its directory has lost the name that we know, as when another machine renames it.
  std::string path;
  Change::Kind kind = Change::TOUCHED;
  std::string directory_handle{};  ///< empty if it is not known
};

class FileEvents {
 public:
  static Result<FileEvents> open();

  /// How we have learnt of a directory. One that is renamed may have been unwatched until then.
  enum class Origin : std::uint8_t { kFound, kMade, kRenamed };

  /// False if changes to the names in it cannot be noticed.
  bool watch_directory(const std::string& path, Origin origin = Origin::kFound);
  /// Where directories are marked one by one: also those that are near it, and the user's.
  void watch_around(const std::string& path);

  /// For the directories that are farther away. `take` goes on with them.
  SearchQueue& searches() { return searches_; }
  WatchedDirectories& watched() { return watched_; }

  struct Batch {
    std::vector<FileEvent> events;  ///< those for one name in their order
    bool lost = false;              ///< a queue was full
  };
  /// What has happened since the last time.
  Batch take();

  /// Entries that are looked at in a search that is made at once.
  static constexpr std::size_t kMostSearched = 20'000;
  static constexpr std::size_t kMostDirectories = 200'000;
  /// A mount that takes longer to answer, as when its server is down, is watched once it does.
  static constexpr std::chrono::milliseconds kMountPatience{200};

 private:
  FileEvents() = default;

  void probe_mounts();
  bool watch_mount(const std::string& path);
  bool mark_directory(const OwnedFd& directory, dev_t device, bool is_known);
  bool watch_by_inotify(const std::string& path);
  void search_later(const std::string& top);
  bool watch_found(const std::string& path, bool is_users, Origin origin);
  bool is_marked_by_other_name(const std::string& path) const;
  void watch_tree(const std::string& top, std::size_t& left, Origin origin);
  void add_write(const fanotify_event_metadata& event, Batch& batch);
  void add_named(const fanotify_event_metadata& event, std::string_view info, dev_t device,
                 Batch& batch);
  void add_change(const InotifyEvents::Event& event, bool is_whole, Batch& batch);
  void follow_directory(const std::string& path, std::uint32_t mask);
  std::string find_directory(dev_t device, const std::string& handle) const;
  bool may_name(const std::string& directory);

  struct KnownDirectory {
    std::string path;             // where it was last seen
    std::int64_t watched_ns = 0;  // since when; 0: since it was made
  };
  using DirectoryId = std::pair<dev_t, std::string>;  // with its handle
  std::map<std::string, std::future<void>> probes_;   // of mounts that are yet to be watched
  OwnedFd mount_table_;
  OwnedFd whole_;   // the group for file systems that are watched as a whole
  OwnedFd writes_;  // and for writes to the others
  // A group for the directories of each of those: the kernel mixes no file systems without an id.
  std::map<dev_t, OwnedFd> marked_;
  std::map<dev_t, std::vector<std::string>> mount_points_;  // of those in whole_
  std::map<std::string, dev_t, std::less<>> devices_;       // likewise, by f_fsid
  std::map<DirectoryId, KnownDirectory> directories_;
  std::set<DirectoryId> searched_;  // by watch_around; what is new in them is marked as it comes
  std::optional<InotifyEvents> inotify_;
  bool has_tried_inotify_ = false;
  SearchQueue searches_;
  WatchedDirectories watched_;
  std::size_t prune_at_ = kMostSearched;
  // These hold for one batch.
  std::map<DirectoryId, std::string> found_;
  std::map<std::string, bool> readable_;
  std::set<std::string> made_;       // directories
  bool is_made_one_moving_ = false;  // between the two events of its rename
};

}  // namespace drover::checkpoint
