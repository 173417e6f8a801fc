// Notices changes to the files of which a body has copies mapped (docs/internals/protocol.md,
// "Changes to mapped files").
//
// write(2) and truncate(2) change a file's ctime and raise IN_MODIFY. A store through a shared
// mapping raises no event (inotify(7), "Limitations"), and changes ctime only when it faults, and
// only on a disk (known_digests.h). So:
//   - A settled file is judged by its times.
//   - Any other must have no writer. On a disk a later one shows in the times, for its first store
//     faults; unless that is within the tick of the last change. There, and on other file systems,
//     writers are looked for again whenever the file has been opened.
//     The process's own descriptors do not count, for it cannot store by them while away.
//   - Programs and libraries are judged by their times alone: nobody maps them to write to them
//     while they run.
//   - What a file server's other clients do cannot be seen, so a shared mapping of its files does
//     not move. POSIX leaves open what a private one shows of that.
//   - Without root, the search misses other users' processes. So a local file that is not settled
//     keeps its process at home.
// Before news, the times of a file that nobody has opened need no look (unopened_files.h).
#pragma once

#include <sys/stat.h>

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/process/memory/memory_map.h"
#include "migrate/deputy/files/file_writers.h"
#include "migrate/deputy/files/unopened_files.h"
#include "migrate/image/known_digests.h"
#include "remote-syscall/home/files/file_holder.h"
#include "remote-syscall/home/files/mount_table.h"

namespace drover {

class MappedWatch {
 public:
  /// `known` outlives this.
  MappedWatch(pid_t pid, const KnownDigests& known) : pid_(pid), known_(&known), mounts_(pid) {}

  /// Watches the files of a process that leaves with these areas. To be called before their
  /// contents are read; the process may be running. An error says why it has to stay.
  Status add(const std::vector<MemoryArea>& areas);
  /// The process stands still now. Gives the files, as /proc/PID/maps has them, into which it may
  /// have stored unnoticed since they were added.
  std::vector<FileNumbers> catch_up();
  /// Forgets those that it does not leave with after all.
  void keep_only(const std::vector<MemoryArea>& areas);

  /// The same for an open file that it maps while away.
  Status add(const OwnedFd& file, const struct stat& status, const MappingCall& call);
  /// It has no such mapping of the file any more.
  void drop(FileNumbers file);
  bool has(FileNumbers file) const { return files_.contains(file); }

  /// Those that are neither programs nor libraries, as stat(2) and /proc/PID/maps number them.
  std::set<FileNumbers> data_files() const {
    std::set<FileNumbers> all;
    for (const auto& [numbers, file] : files_)
      if (file.is_data) all.insert({numbers, file.left_with.value_or(numbers)});
    return all;
  }

  /// Whether one has changed, or may have. That stays so.
  bool has_changed(FileHolder::Scope scope);
  /// Whether a process that got one of its descriptors could change one unnoticed.
  bool has_descriptor_to_keep() const;
  /// /proc is being searched for writers, which may take long.
  bool is_searching() const { return searching_; }

 private:
  using Clock = std::chrono::steady_clock;
  struct File {
    OwnedFd handle;  // O_PATH: to open or close it tells nobody anything
    struct statx seen {};
    std::string name;
    bool is_data = false;
    bool was_searched = false;  // for writers
    int watch = -1;             // of inotify
    /// With which the process has left: device and inode as /proc/PID/maps has them.
    std::optional<FileNumbers> left_with;
  };
  /// So that a look takes no time for the files that it leaves out.
  struct Lists {
    std::vector<File*> all;
    std::vector<File*> data;
    std::vector<File*> opened;  // those that `unopened_` has not
  };
  /// Of a file that is not code.
  struct DataMapping {
    std::uint64_t offset = 0;
    std::uint64_t length = 0;
    bool is_shared = false;
    /// Whether the file can be opened without breaking a lease.
    std::function<bool()> may_open;
  };

  Result<File*> take_up(Result<OwnedFd> found, const std::string& name);
  Status add_area(const MemoryArea& area, bool is_code, const std::function<bool()>& may_open);
  Status watch_data(File& file, const DataMapping& mapping);
  bool is_settled(const File& file, const DataMapping& mapping);
  bool times_tell_from(const File& file, std::int64_t time_ns) const;
  Status watch_openers(File& file);
  Status check_no_writers();
  bool search();
  bool is_open_in_process(const File& file) const;
  bool has_new_writer(bool may_wait);
  bool has_events_of_writer();
  bool differs_before_news();
  bool differs_in_routine();
  static bool any_differs(const std::vector<File*>& files);
  const Lists& lists();
  bool tend_unopened();
  void forget(const File& file);

  pid_t pid_;
  const KnownDigests* known_;
  MountTable mounts_;
  std::map<FileNumbers, File> files_;
  UnopenedFiles unopened_;
  std::optional<Lists> lists_;  // none if they have to be made again
  std::vector<FileNumbers> to_search_;
  std::optional<WrittenFiles> written_;  // at the last search
  std::int64_t search_began_ns_ = 0;     // by the wall clock
  OwnedFd events_;                       // none until it is needed: a user has few
  std::set<int> watches_;                // of all files
  bool was_opened_ = false;
  std::optional<Clock::time_point> search_again_;
  Clock::time_point began_ = Clock::now();
  Clock::duration searched_{};
  Clock::time_point searched_at_;
  Clock::time_point code_checked_;
  Clock::time_point all_checked_;
  std::int64_t searches_ = 0;
  bool searching_ = false;
  bool changed_ = false;
};

}  // namespace drover
