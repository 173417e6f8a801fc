// Writes one change log (change_log.h): each kind of change to a path once, and of what others do
// only what a restart has to know.
#pragma once

#include <cstddef>
#include <cstdint>
#include <future>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "migrate/checkpoint/changes/change_log.h"

namespace drover::checkpoint {

/// Of a path, of its directory, and so on up to the root. They serve the logs of all jobs.
using PathHashes = std::vector<std::size_t>;
PathHashes hashes_upwards(std::string path);

class ChangeWriter {
 public:
  /// `first`: the record that `log` has.
  ChangeWriter(NamedFile log, const ChangeRecord& first);

  void add_own(const std::string& path, Change::Kind kind);
  /// That of a change of the job's, as in ChangedDirectory.
  void add_own_directory(const std::string& path, const std::string& handle);
  void add_others(const std::string& path, const PathHashes& hashes);
  /// For all else that the next record is to say.
  ChangeRecord& next() { return next_; }
  /// Writes that record, if there is anything to say. All before `until_ns` has been added. After
  /// an error nothing more is written, so the log is seen to be incomplete.
  void write(std::int64_t until_ns);

  /// With more, the log says that it has lost changes.
  static constexpr std::size_t kMostPaths = 1'000'000;
  /// So many files that others create in the job's directories are named, and then one for each
  /// directory. After a crash the rest are known by being older than the last record.
  static constexpr std::size_t kMostUnrelated = 1000;
  /// A crash of the machine loses about this much of the log.
  static constexpr std::int64_t kSyncEveryNs = 1'000'000'000;

 private:
  void add(const std::string& path, Change::Kind kind);
  bool is_known(std::size_t hash) const;
  bool is_within_own(const PathHashes& hashes) const;
  void sync_if_due(std::int64_t now_ns);

  NamedFile log_;
  // Paths are kept as hashes: hundreds of jobs may each know of a large tree.
  std::vector<std::size_t> known_;                   // to the checkpoint; sorted
  std::unordered_map<std::size_t, unsigned> kinds_;  // that were written, as bits
  std::unordered_set<std::size_t> directories_;      // likewise, with their handles
  std::size_t unrelated_ = 0;
  ChangeRecord next_;
  bool has_failed_ = false;
  bool has_lost_ = false;
  bool has_left_out_ = false;  // since the last record
  std::int64_t written_ns_ = 0;
  std::int64_t synced_ns_ = 0;
  std::future<int> syncing_;  // last: it is waited for before the log is closed
};

}  // namespace drover::checkpoint
