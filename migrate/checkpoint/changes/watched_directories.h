// Which directories have been marked one by one, for the change logs of jobs (unwatched_changes.h).
#pragma once

#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "migrate/checkpoint/change_log.pb.h"

namespace drover::checkpoint {

/// With other machines.
bool is_shared_directory(const std::string& path);
/// Stands for a directory in a change log: the stable_hash of its path, followed by its handle
/// where another machine may put a new directory in its place.
std::uint64_t directory_key(const std::string& path);

class WatchedDirectories {
 public:
  /// In all, and in one log. Those beyond count as unwatched.
  static constexpr std::size_t kMostKept = 1'000'000;

  /// `is_new`: it has only just got that name, so nothing in it was missed.
  void add(const std::string& path, std::uint64_t key, bool is_new);
  void remove(const std::string& path);

  /// What one log has.
  struct Told {
    std::set<std::string> partly_watched;
    std::size_t directories = 0;
  };
  /// Adds what that log lacks to its next record: nothing while all is watched.
  void tell(const std::set<std::string>& partly_watched, Told& told, ChangeRecord& next) const;
  /// All logs have been told.
  void end_round();

 private:
  std::unordered_map<std::uint64_t, std::uint64_t> all_;  // keys, by the hash of the path
  // Of this round.
  std::vector<std::uint64_t> new_;
  std::vector<std::uint64_t> found_;
};

}  // namespace drover::checkpoint
