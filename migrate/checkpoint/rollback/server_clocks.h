// The times of files on NFS are from the server's clock, and those of checkpoints and change logs
// from home's. A server that lags would make the job's changes look older than its checkpoint.
//
// No call reads a server's clock, so a file is created there and removed again, once for each
// mount: among the checkpoints, or else in the highest directory above the file in question that
// the user can write.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "migrate/checkpoint/manifest.pb.h"

namespace drover::checkpoint {

/// How far the clock of a file system is behind ours; negative if it is ahead.
struct ClockLag {
  std::int64_t least_ns = 0;
  std::int64_t most_ns = 0;
};

/// When something has happened, by our clock.
struct TimeRange {
  std::int64_t earliest_ns = 0;
  std::int64_t latest_ns = 0;
};

/// Nothing if no file can be created in the directory. It keeps its mtime if it is the user's.
std::optional<ClockLag> measure_clock_lag(const std::string& directory);

class ServerClocks {
 public:
  /// `directory`: that of the checkpoints. `known`: lags that need not be measured, by device.
  ServerClocks(const Manifest& manifest, std::string directory,
               std::map<dev_t, ClockLag> known = {});

  /// The ctime and the mtime in a file's `status`. If its server's clock cannot be read, they may
  /// be any later time.
  TimeRange changed(const std::string& path, const struct stat& status);
  TimeRange modified(const std::string& path, const struct stat& status);
  ClockLag lag(const std::string& path, const struct stat& status);

 private:
  std::optional<ClockLag> measure_in(const std::string& directory, dev_t device);
  std::optional<ClockLag> measure_from_top(const std::string& directory, dev_t device);

  std::string directory_;
  std::optional<std::int64_t> checkpoint_lag_ns_;  // of that directory, when it was taken
  std::map<dev_t, ClockLag> lags_;
  std::set<std::pair<dev_t, std::string>> tried_;
  std::map<std::string, timespec> ctimes_;  // of directories, before we measured in them
};

}  // namespace drover::checkpoint
