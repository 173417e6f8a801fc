// The searches for directories that are under way beside the watcher's other work, one at a time.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <optional>
#include <set>

#include "migrate/checkpoint/changes/directory_search.h"

namespace drover::checkpoint {

class SearchQueue {
 public:
  static constexpr std::size_t kMostEntries = 500'000;
  /// Events wait meanwhile.
  static constexpr std::chrono::milliseconds kLongestTurn{10};
  /// A checkpoint waits for a first search until that is so old.
  static constexpr std::chrono::seconds kPatience{5};
  /// Searches are repeated for at most one part in so many of the time.
  static constexpr int kRepeatOneIn = 50;

  /// Unless it has been added before. `has_server`: other machines make directories there
  /// unnoticed, so it stays partly watched.
  void add(const std::string& top, dev_t device, bool has_server);
  /// Queues those with a server again, if that is due.
  void repeat();
  void take_turn(const DirectorySearch::Visit& visit);

  bool is_awaited() const { return !waiting_.empty() && Clock::now() < added_at_ + kPatience; }
  /// A directory of the user's that is not watched; empty if none is known.
  const std::string& left_out() const { return left_out_; }
  void note_left_out(const std::string& path) {
    if (left_out_.empty()) left_out_ = path;
  }
  /// The tops below which some directories are not watched, or not yet.
  const std::set<std::string>& partly_watched() const { return partly_watched_; }
  /// That directory, or one below it, stays unwatched.
  void note_gap(const std::string& path);

 private:
  using Clock = std::chrono::steady_clock;

  std::map<std::pair<std::string, dev_t>, bool> has_server_;
  std::deque<std::string> waiting_;
  std::optional<DirectorySearch> search_;  // of the first of those
  Clock::time_point added_at_;
  Clock::time_point repeat_at_;
  std::string left_out_;
  std::set<std::string> partly_watched_;
  std::set<std::string> with_gaps_;  // those of them that stay so
};

}  // namespace drover::checkpoint
