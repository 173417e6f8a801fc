// What each way of running a program has cost and gained: at home, moved, and as a task.
//
// loadd owns the records and stores them. taskd cannot wait for loadd at an exec, so it works on a
// copy, and hands in what it has learned each second.
#pragma once

#include <cstdint>
#include <map>
#include <set>

#include "common/local/local.pb.h"
#include "common/placement/program_key.h"

namespace drover {

/// Work that has lost away is tried again when this share of its time at home covers the loss. It
/// is half of the slowdown that is tolerated; the daemons take the rest on a small machine.
inline constexpr double kRiskedShare = 0.05;
/// The weight of the latest run or measurement in a mean.
inline constexpr double kLatestWeight = 0.3;

class ProgramRecords {
 public:
  /// Beyond this, the quarter that has been unchanged for longest is dropped, commands first.
  static constexpr std::size_t kMostRecords = 20'000;

  /// Null if there is none.
  const local::ProgramRecord* find(std::uint64_t key) const;
  /// Makes one if need be, which may drop others.
  local::ProgramRecord& change(std::uint64_t key);
  const std::map<std::uint64_t, local::ProgramRecord>& all() const { return records_; }

  /// Takes those that it does not have, from a file or from loadd.
  void add_missing(const local::ProgramRecords& records);
  /// Takes what taskd has learned.
  void take_tasks(const local::ProgramRecords& learned);
  /// Some of those that have changed since they were last given, as many as fit into a request.
  local::ProgramRecords take_changed();
  /// What `take_changed` has given has not arrived.
  void put_back(const local::ProgramRecords& taken);
  /// Grows with each change.
  std::uint64_t changes() const { return changes_; }
  bool has_changed() const { return !changed_.empty(); }

 private:
  void make_room();

  std::map<std::uint64_t, local::ProgramRecord> records_;
  std::set<std::uint64_t> changed_;
  std::uint64_t changes_ = 0;
};

}  // namespace drover
