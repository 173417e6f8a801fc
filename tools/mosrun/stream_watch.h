// After which checkpoint this process's standard streams were last read or written, by anybody:
// --on-loss=restart must not repeat what has gone through a pipe.
//
// One inotify(7) instance watches the streams and the job's directory, in which a checkpointer
// makes a mark while the job stands still. So the order is exact however late the events are read.
// inotify does not see send(2) and recv(2), nor before Linux 6.5 splice(2); a socket as standard
// input counts as read all the time.
#pragma once

#include <sys/inotify.h>

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/owned_fd.h"
#include "common/process/pidfd.h"

namespace drover::mosrun {

class StreamWatch {
 public:
  /// The job is about to run: from the checkpoint of `taken_ns`, or with 0 from its beginning. A
  /// stream that cannot be watched counts as in use.
  StreamWatch(const std::string& directory, std::int64_t taken_ns);

  /// Whether standard input counts as read whatever the job does.
  bool is_blind_to_input() const { return used_after_ns_[0] == INT64_MAX; }
  /// For poll(2): then `take_events` is due.
  int fd() const { return events_.get(); }
  void take_events();
  /// For each stream the time of the last checkpoint before its last use; 0 if there is none.
  std::array<std::int64_t, 3> used_after_ns();

 private:
  void take_event(const inotify_event& event, std::string_view name);

  OwnedFd events_;
  std::int64_t mark_ns_;
  std::array<int, 3> watches_{-1, -1, -1};
  std::array<std::int64_t, 3> used_after_ns_{};
};

/// inotify refuses a pipe that another user has made, as cron or the shell before a sudo has. While
/// this lives, such an output goes through a pipe of ours, and a process that copies.
class WatchableOutputs {
 public:
  WatchableOutputs();
  WatchableOutputs(const WatchableOutputs&) = delete;
  WatchableOutputs& operator=(const WatchableOutputs&) = delete;
  /// Waits a moment for the rest to be copied.
  ~WatchableOutputs();

 private:
  struct Replaced {
    int stream;
    OwnedFd original;
    Pidfd copier;  // or none
  };
  std::vector<Replaced> replaced_;
};

}  // namespace drover::mosrun
