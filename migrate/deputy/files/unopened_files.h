// Tells by one look at an event queue which of many files cannot have changed (inotify(7)).
//
// IN_MODIFY alone would not do: it comes after others can read what was written, and never for a
// store through a mapping. But a writer has to open the file first. So a file is *unopened* if a
// search has found no writer after its watch began, and there has been no event since. Only
// truncate(2) needs no descriptor, and until that returns a mapping at home may be old, too.
//
// The search and the closing of an inotify instance each take milliseconds, so this is only for
// processes that get much news. A file that has had an event waits for the next search, and those
// become ever rarer.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>

#include "common/owned_fd.h"
#include "migrate/deputy/files/file_writers.h"

namespace drover {

class UnopenedFiles {
 public:
  /// Takes up the events so far.
  void look();
  /// As of the last look: it is as it was when `confirm` returned.
  bool has(FileNumbers file) const;

  /// Whether there have been enough looks to `watch` the files that it has not. True once for each
  /// search, and never if the node's deputies have used up their share of inotify.
  bool take_turn_to_watch();
  /// `handle` may be open with O_PATH. Nothing happens if it cannot be watched.
  void watch(FileNumbers file, const OwnedFd& handle);
  void forget(FileNumbers file);

  /// Whether it is time to search for writers, and to `confirm`.
  bool awaits_search() const { return search_at_ && Clock::now() >= *search_at_; }
  void confirm(const WrittenFiles& written);

 private:
  using Clock = std::chrono::steady_clock;
  struct Watch {
    int number = -1;
    bool is_confirmed = false;
  };

  bool open_queue();

  OwnedFd slot_;
  OwnedFd events_;
  std::uint64_t most_watches_ = 0;
  std::map<FileNumbers, Watch> watches_;
  std::optional<Clock::time_point> search_at_;
  std::uint64_t looks_ = 0;
  std::uint64_t looks_before_turn_ = 256;
};

}  // namespace drover
