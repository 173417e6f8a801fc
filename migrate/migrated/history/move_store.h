// The moves that a node has ordered and the jobs that have ended there, in an SQLite file. For a
// thread that may wait for the disk: see migrate/migrated/history/move_history.h.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "common/local/local.pb.h"
#include "common/result.h"

struct sqlite3;

namespace drover {

/// The file is opened when it is first needed, and again after an error. One that is damaged, or
/// that a later version has written, is moved aside (PATH.damaged), and a new one begun. Other
/// errors are the disk's: nothing has changed, and the same may be tried again.
class MoveStore {
 public:
  /// `most` moves are kept, and as many jobs and guests.
  MoveStore(std::string path, std::uint64_t most) : path_(std::move(path)), most_(most) {}

  /// Adds all or none, and gives them their ids. The oldest go if there are too many.
  Status add(std::span<const local::Move> moves, std::span<const local::EndedJob> jobs = {},
             std::span<const local::Checkpointed> checkpoints = {});

  /// Of the moves of `owner`'s jobs, or of all. As many as fit into one packet.
  Result<local::MoveList> list(std::optional<uid_t> owner, const local::ListMoves& request);
  /// The same of sums; what ended before `since_ms` is not counted.
  Result<local::MoveSums> sum(std::optional<uid_t> owner, const std::string& by,
                              std::int64_t since_ms);

  /// Likewise of checkpoints, which count as the moves.
  Result<local::MoveSums> sum_checkpoints(std::optional<uid_t> owner, const std::string& by,
                                          std::int64_t since_ms);

  /// What ended jobs have used, likewise.
  Result<local::JobSums> sum_jobs(std::optional<uid_t> owner, const std::string& by,
                                  std::int64_t since_ms);

  /// What ended guests have used, likewise.
  Result<local::JobSums> sum_guests(const std::string& by, std::int64_t since_ms);

  /// That entries from `since_ms` on are missing, for a file was moved aside after that, in words;
  /// otherwise empty. It is so until somebody removes PATH.damaged. Any thread may ask.
  std::string damage(std::int64_t since_ms = 0) const;

  /// Of a command, a reason or an error; the rest is cut off.
  static constexpr std::size_t kLongestText = 1000;

 private:
  struct Closer {
    void operator()(sqlite3* database) const;
  };

  /// Does `work` with the file open, and once more if it turns out to be damaged.
  Status with_file(const std::function<Status()>& work);
  Status open();
  Status update_schema();
  Status add_to_moves(const std::string& column);
  Status insert(std::span<const local::Move> moves);
  Status insert(std::span<const local::EndedJob> jobs);
  Status insert_guest(const local::EndedJob& guest);
  Status insert(std::span<const local::Checkpointed> checkpoints);
  Result<local::MoveSums> sum_of_table(const char* table, const char* key,
                                       std::optional<uid_t> owner, bool by_time,
                                       std::int64_t since_ms);
  Status keep_latest(const char* table);
  Status run(const std::string& sql);
  Status move_aside(const std::string& why);

  std::string path_;
  std::uint64_t most_;
  std::unique_ptr<sqlite3, Closer> database_;
};

}  // namespace drover
