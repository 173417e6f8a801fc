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

  /// One that a search has found.
  void add(const std::string& path, std::uint64_t key);
  /// One that has just got that name. Nothing in it was missed after `since_ns`, by the wall clock;
  /// 0 if it was watched since it was made.
  void add_named(const std::string& path, std::uint64_t key, std::int64_t since_ns);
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
  std::vector<RenamedWatch> renamed_;
};

}  // namespace drover::checkpoint
