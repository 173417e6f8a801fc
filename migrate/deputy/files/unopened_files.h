// Tells by one look at an event queue which of many files cannot have changed (inotify(7)).
//
// IN_MODIFY alone would not do: it comes after others can read what was written, and never for a
// store through a mapping. But a writer has to open the file first. So a file is *unopened* if a
// search has found no writer after its watch began, and there has been no event since. Only
// truncate(2) needs no descriptor, and until that returns a mapping at home may be old, too.
//
// The search and the closing of an inotify instance each take milliseconds, so this is only for
// processes that have spent as much on single looks. A file that has had an event waits for the
// next search, which comes when single looks have cost several times as much as the last one.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>

#include "common/owned_fd.h"
#include "migrate/deputy/files/file_writers.h"
#include "migrate/deputy/files/inotify_share.h"

namespace drover {

class UnopenedFiles {
 public:
  /// Takes up the events so far. True if there was one.
  bool look();
  /// As of the last look: it is as it was when `confirm` returned.
  bool has(FileNumbers file) const;

  /// So many files had to be looked at one by one.
  void count_single_looks(std::size_t files) { single_looks_ += files; }
  /// Whether there have been enough of those to `watch` the files that it has not. True once for
  /// each search, and never if the node's deputies have used up their share of inotify.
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

  /// About as long as a search of a small node takes, and the end of an inotify instance.
  static constexpr std::uint64_t kFewestSingleLooks = 2048;

  InotifyShare inotify_;
  std::map<FileNumbers, Watch> watches_;
  std::optional<Clock::time_point> search_at_;
  std::uint64_t single_looks_ = 0;  // since the last turn
  std::uint64_t looks_before_turn_ = kFewestSingleLooks;
};

}  // namespace drover
