// Changes in directories that fanotify cannot mark: before Linux 6.8, those of NFS, FUSE and Btrfs
// subvolumes, and before 6.6 those of overlayfs (fanotify_mark(2): ENODEV, EXDEV, EOPNOTSUPP).
//
// inotify(7) does not say who has made a change. But that process raises one SIGIO for each event
// that it queues (the kernel's fs/notify/notification.c, fsnotify_insert_event), so the nth source
// of that signal is the author of the nth event. Two that come at almost the same time may have
// overtaken each other. That is put right if each would have changed the other's file. Otherwise
// a write has further events that show both authors, and any other event counts for both.
#pragma once

#include <chrono>
#include <deque>
#include <map>
#include <set>
#include <string>

#include "migrate/checkpoint/changes/sigio_sources.h"

namespace drover::checkpoint {

class InotifyEvents {
 public:
  struct Event {
    pid_t pid = 0;
    std::string directory;  ///< empty if it has lost the name under which it was watched
    std::string name;
    std::uint32_t mask = 0;  ///< whose bits are those of fanotify
    std::string handle;      ///< of the directory
  };

  /// One for each thread at most.
  static Result<InotifyEvents> open();

  /// Also for one that has got another name. False if it cannot be watched.
  bool watch(const std::string& path);
  /// Whether it is watched, under another name that it still has.
  bool knows_by_other_name(const std::string& path) const;
  /// It takes at most half of the watches that the user may have.
  bool is_half_full() const { return directories_.size() >= most_watches_ / 2; }

  /// What has happened since the last time, each once. Sets `lost` if something is missing.
  std::vector<Event> take(bool& lost);

  static constexpr std::int64_t kSimultaneousNs = 10'000;

 private:
  using Inode = std::pair<dev_t, ino_t>;
  struct Directory {
    std::string path;
    Inode inode;
    std::string handle;
  };
  struct Queued {
    int watch = -1;
    std::uint32_t mask = 0;
    std::string name;
  };

  InotifyEvents() = default;
  void read_queue(bool& lost);
  bool stays_in_step(std::size_t sources, bool has_overflowed);
  std::set<pid_t> authors(std::span<const SigioSources::Source> sources, std::size_t nth) const;
  void undo_overtaking(std::span<SigioSources::Source> sources);
  void forget(int watch);

  SigioSources sources_;
  OwnedFd inotify_;
  std::size_t most_watches_ = 0;
  std::map<int, Directory> directories_;
  std::map<Inode, int> watches_;
  std::deque<Queued> queued_;  // whose sources are yet to come
  Queued last_;                // that was read
  SigioSources::Source last_source_;
  std::map<std::pair<int, std::string>, pid_t> last_authors_;  // by watch and name
  std::size_t awaited_ = 0;                                    // of queued_, since the last time
  std::chrono::steady_clock::time_point awaited_since_;
  bool is_in_step_ = true;
};

}  // namespace drover::checkpoint
