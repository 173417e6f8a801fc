// Which files have changed since a checkpoint, and by whom. The file watcher (file_watcher.h)
// appends that to a log in the job's directory, and holds a lock on it meanwhile. Each attempt at a
// checkpoint begins the next log while the job stands still, so all since a checkpoint is in its
// log and the later ones. A log that a crash has cut short says up to when it is complete.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "common/result.h"
#include "migrate/checkpoint/change_log.pb.h"
#include "migrate/checkpoint/files/file_contents.h"

namespace drover::checkpoint {

struct PathChanges {
  bool by_job = false;
  bool written = false;  ///< by the job, other than through a mapping
  bool by_others = false;
  /// What the job did first to the name itself; TOUCHED if nothing.
  Change::Kind first_naming = Change::TOUCHED;

  bool is_renamed() const { return first_naming != Change::TOUCHED; }
};

/// What the logs from one on say together.
struct Changes {
  std::map<std::string, PathChanges> paths;
  /// By the job: their paths and handles, as in ChangedDirectory.
  std::set<std::pair<std::string, std::string>> changed_directories;
  std::set<std::string> shared_directories;  ///< in which others have changed something
  std::set<std::string> outputs;             ///< as in the ChangeRecord
  std::set<std::string> unwatched;           ///< directories
  std::set<std::uint64_t> unused_pipes;      ///< since the job began, or was restarted
  std::set<std::uint64_t> used_pipes;
  std::set<std::string> partly_watched;                    ///< as in the ChangeRecord
  std::map<std::uint64_t, std::int64_t> watched_since_ns;  ///< directories there, by directory_key
  std::int64_t from_ns = 0;                                ///< when the first log began
  std::int64_t until_ns = 0;  ///< all before is here; 0 if the job was not watched
  bool is_complete = false;   ///< and the job had ended by then
  bool has_lost = false;
  std::string host;
  std::uint64_t stderr_inode = 0;  ///< as in the ChangeRecord; 0 if the log does not say
  std::uint64_t stderr_size = 0;

  void add(const Change& change);
};

class ChangeLogs {
 public:
  /// `directory`: the job's.
  explicit ChangeLogs(const std::string& directory) : path_(directory + "/checkpoint.changes") {}

  /// 0 if there is none.
  std::uint64_t newest() const;
  /// Replaces a log of that number, and removes the later ones.
  Status begin(std::uint64_t number, const ChangeRecord& first) const;
  /// For the watcher.
  Result<NamedFile> open(std::uint64_t number) const;
  void remove_before(std::uint64_t number) const;

  /// The watcher takes a moment to see that the job has ended.
  Status await_watcher() const;
  Changes read_from(std::uint64_t number) const;

  static constexpr std::size_t kLargestLog = std::size_t{256} << 20;
  static constexpr std::chrono::seconds kWatcherPatience{30};

 private:
  std::set<std::uint64_t> numbers() const;
  std::string path_of(std::uint64_t number) const { return path_ + "/" + std::to_string(number); }

  std::string path_;
};

Result<ChangeRecord> read_first_record(const NamedFile& log);
/// As a log has it.
std::string own_host_name();

}  // namespace drover::checkpoint
