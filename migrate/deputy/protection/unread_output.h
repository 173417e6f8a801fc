// Knows how many bytes at the end of a file no other process has read or written, so that a rerun
// may replace them (docs/internals/protection.md, "Reruns"). In doubt there are none.
//
// A file is watched from the first write that the process makes with several threads or a doubt,
// if no other process shares its open file description. Others then need a description of their
// own. To open, read or close one raises an event (inotify(7)), after which all that the file has
// counts as seen. Descriptions that are merely open, or mapped, are searched for after a loss.
#pragma once

#include <sys/inotify.h>
#include <sys/stat.h>

#include <deque>
#include <map>

#include "migrate/deputy/files/file_writers.h"
#include "migrate/deputy/files/inotify_share.h"
#include "migrate/journal/rerun_messages.h"
#include "remote-syscall/home/files/files.h"

namespace drover {

class UnreadOutput {
 public:
  /// `files` outlives this.
  UnreadOutput(pid_t pid, HomeFiles& files) : pid_(pid), files_(files) {}

  /// The process is about to write there, at the descriptor's offset.
  void before_write(int fd);
  /// It is about to change the file or the offset in another way.
  void before_other_change(int fd);
  /// It is about to close the descriptor, when home's frames are at that position.
  void before_close(int fd, std::uint64_t position);
  /// Other processes may get its descriptors.
  void forget_all();

  /// Whether the file is watched, and no other process has used it lately.
  bool is_unseen(int fd);
  /// Not counting descriptions that have never been used.
  std::uint64_t unread_bytes(int fd);
  /// As ProcessFacts::deleted_files, of those that were closed from that position on.
  std::vector<DescriptorFacts> deleted_since(std::uint64_t position);
  /// Takes so many of those off the file, and puts the offset at its new end.
  Status cut(int fd, std::uint64_t bytes);

 private:
  using Clock = std::chrono::steady_clock;

  struct File {
    int watch = -1;  // none: it cannot be taken back
    int fd = -1;     // through which it is written, if there is only one
    std::optional<DescriptorFacts> closed = {};
    bool has_event = false;
    std::uint64_t seen_bytes = 0;
    std::uint64_t size = 0;  // when it was last looked at
    std::optional<Clock::time_point> seen_at = {};
    int looks = 0;  // by others, each soon after the last
  };

  File* find(int fd, struct statx& status);
  bool is_only_holder(int fd);
  void forget_closed();
  void look(int fd);
  void take_events();
  void take_event(const struct inotify_event& event);
  void stop_watching(File& file);

  pid_t pid_;
  HomeFiles& files_;
  InotifyShare inotify_;
  std::map<FileNumbers, File> known_;
  std::deque<DescriptorFacts> deleted_;
  Clock::time_point next_search_;
};

}  // namespace drover
