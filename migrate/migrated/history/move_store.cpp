#include "migrate/migrated/history/move_store.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sqlite3.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cstdio>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "common/local/socket.h"
#include "common/log.h"
#include "common/owned_fd.h"

namespace drover {
namespace {

/// What makes a file of version N (PRAGMA user_version) one of N + 1. Only ever added to.
/// Ids are not used again: by the last one seen it is known what is new.
constexpr std::array kSchema = {
    "CREATE TABLE moves (id INTEGER PRIMARY KEY AUTOINCREMENT, ended_ms INTEGER NOT NULL,"
    " command BLOB NOT NULL, pid INTEGER NOT NULL, uid INTEGER NOT NULL, source TEXT NOT NULL,"
    " target TEXT NOT NULL, reason TEXT NOT NULL, bytes INTEGER NOT NULL,"
    " freeze_ns INTEGER NOT NULL, duration_ns INTEGER NOT NULL, error BLOB NOT NULL)",
    "CREATE TABLE jobs (id INTEGER PRIMARY KEY AUTOINCREMENT, ended_ms INTEGER NOT NULL,"
    " command BLOB NOT NULL, uid INTEGER NOT NULL, home_ns INTEGER NOT NULL,"
    " away_ns INTEGER NOT NULL, wall_ns INTEGER NOT NULL, moves INTEGER NOT NULL)",
};
/// Not a version of its own: a release that does not know the table can go on with the file.
constexpr char kCheckpointsTable[] =
    "CREATE TABLE IF NOT EXISTS checkpoints (id INTEGER PRIMARY KEY AUTOINCREMENT,"
    " ended_ms INTEGER NOT NULL, command BLOB NOT NULL, uid INTEGER NOT NULL,"
    " bytes INTEGER NOT NULL, freeze_ns INTEGER NOT NULL, duration_ns INTEGER NOT NULL,"
    " error BLOB NOT NULL)";
constexpr char kGuestsTable[] =
    "CREATE TABLE IF NOT EXISTS guests (id INTEGER PRIMARY KEY AUTOINCREMENT,"
    " ended_ms INTEGER NOT NULL, command BLOB NOT NULL, user TEXT NOT NULL, home TEXT NOT NULL,"
    " cpu_ns INTEGER NOT NULL, wall_ns INTEGER NOT NULL)";
constexpr mode_t kOurs = 0600;
constexpr char kAside[] = ".damaged";
constexpr std::uint32_t kUsualList = 1000;
constexpr std::int64_t kMostSums = 1000;
/// Of a packet; the rest is for what the message has around its entries.
constexpr std::size_t kRoomForMoves = kMaxPacketBytes - 1024;
constexpr std::size_t kEntryHead = 8;
/// As an error's code: it is the file that is at fault.
constexpr int kDamaged = EBADMSG;

Error error_of(sqlite3* database, const std::string& path) {
  const std::string words = path + ": " + sqlite3_errmsg(database);
  switch (sqlite3_errcode(database) & 0xff) {
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
    case SQLITE_ERROR:  // a table is missing, or not as it should be
    case SQLITE_SCHEMA:
    case SQLITE_MISMATCH:
      return {kDamaged, words};
    default:
      return Error{0, words};
  }
}

std::int64_t as_signed(std::uint64_t value) {
  return static_cast<std::int64_t>(std::min<std::uint64_t>(value, INT64_MAX));
}

/// A statement and its place in what it gives.
class Query {
 public:
  Query(sqlite3* database, const std::string& path, const std::string& sql)
      : database_(database), path_(path) {
    failed_ = sqlite3_prepare_v2(database, sql.c_str(), -1, &statement_, nullptr) != SQLITE_OK;
  }
  ~Query() { sqlite3_finalize(statement_); }
  Query(const Query&) = delete;
  Query& operator=(const Query&) = delete;

  /// The values of ?1, ?2 and so on, in order.
  Query& with(std::int64_t value) {
    failed_ = failed_ || sqlite3_bind_int64(statement_, ++bound_, value) != SQLITE_OK;
    return *this;
  }
  Query& with_text(const std::string& text) {
    const std::string words = plain_words(text, MoveStore::kLongestText);
    failed_ = failed_ || sqlite3_bind_text(statement_, ++bound_, words.data(), int(words.size()),
                                           SQLITE_TRANSIENT) != SQLITE_OK;
    return *this;
  }
  Query& with_blob(const std::string& text) {
    const std::size_t size = std::min(text.size(), MoveStore::kLongestText);
    failed_ = failed_ || sqlite3_bind_blob(statement_, ++bound_, text.data(), int(size),
                                           SQLITE_TRANSIENT) != SQLITE_OK;
    return *this;
  }

  /// Whether there is a row, or another.
  Result<bool> next() {
    if (!failed_) {
      const int code = sqlite3_step(statement_);
      if (code == SQLITE_ROW) return true;
      if (code == SQLITE_DONE) return false;
    }
    return error_of(database_, path_);
  }
  /// To the end, and ready for other values.
  Status run() {
    for (;;) {
      DROVER_TRY(const bool more, next());
      if (!more) break;
    }
    sqlite3_reset(statement_);
    bound_ = 0;
    return {};
  }

  std::int64_t number(int column) const { return sqlite3_column_int64(statement_, column); }
  std::uint64_t amount(int column) const {
    const double value = sqlite3_column_double(statement_, column);
    return value > 0 ? static_cast<std::uint64_t>(std::min(value, 9e18)) : 0;
  }
  std::string bytes(int column) const {
    const void* data = sqlite3_column_blob(statement_, column);
    const int size = sqlite3_column_bytes(statement_, column);
    return data ? std::string(static_cast<const char*>(data), static_cast<std::size_t>(size)) : "";
  }
  std::string words(int column) const {
    return plain_words(bytes(column), MoveStore::kLongestText);
  }

 private:
  sqlite3* database_;
  const std::string& path_;
  sqlite3_stmt* statement_ = nullptr;
  int bound_ = 0;
  bool failed_ = false;
};

local::Move move_of(const Query& row) {
  local::Move move;
  move.set_id(static_cast<std::uint64_t>(row.number(0)));
  move.set_when_ms(row.number(1));
  move.set_command(row.bytes(2));
  move.set_pid(static_cast<std::int32_t>(row.number(3)));
  move.set_uid(static_cast<std::uint32_t>(row.number(4)));
  move.set_from(row.words(5));
  move.set_to(row.words(6));
  move.set_reason(row.words(7));
  move.set_bytes(row.amount(8));
  move.set_freeze_ns(row.amount(9));
  move.set_duration_ns(row.amount(10));
  move.set_error(row.bytes(11));
  move.set_rounds(row.amount(12));
  move.set_saved_bytes(row.amount(13));
  return move;
}

local::MoveSum sum_of(const Query& row) {
  local::MoveSum sum;
  sum.set_key(row.bytes(0));
  sum.set_moves(row.amount(1));
  sum.set_failed(row.amount(2));
  sum.set_bytes(row.amount(3));
  sum.set_freeze_ns(row.amount(4));
  sum.set_longest_freeze_ns(row.amount(5));
  sum.set_duration_ns(row.amount(6));
  sum.set_rounds(row.amount(7));
  sum.set_saved_bytes(row.amount(8));
  return sum;
}

local::JobSum job_sum_of(const Query& row) {
  local::JobSum sum;
  sum.set_key(row.bytes(0));
  sum.set_jobs(row.amount(1));
  sum.set_moved(row.amount(2));
  sum.set_cpu_home_ns(row.amount(3));
  sum.set_cpu_away_ns(row.amount(4));
  sum.set_wall_ns(row.amount(5));
  return sum;
}

/// Takes what a query gives, as much as fits into a packet.
template <class Entry>
Status collect(Query& query, Entry (*read)(const Query&),
               google::protobuf::RepeatedPtrField<Entry>& entries) {
  std::size_t size = 0;
  for (;;) {
    DROVER_TRY(const bool more, query.next());
    if (!more) return {};
    Entry entry = read(query);
    size += entry.ByteSizeLong() + kEntryHead;
    if (size > kRoomForMoves) return {};
    *entries.Add() = std::move(entry);
  }
}

bool is_time(const std::string& by) { return by == "hour" || by == "day"; }

/// What sums are made by, as SQL; nothing if there is no such thing.
const char* key_of_sums(const std::string& by) {
  if (by == "user") return "uid";
  if (by == "program") return "command";
  if (by == "hour") return "ended_ms / 3600000 * 3600000";
  if (by == "day")  // of this machine's clock
    return "strftime('%s', ended_ms / 1000, 'unixepoch', 'localtime', 'start of day', 'utc') * "
           "1000";
  return nullptr;
}

/// -1 stands for all of them.
std::int64_t as_value(std::optional<uid_t> owner) {
  return owner ? static_cast<std::int64_t>(*owner) : -1;
}

}  // namespace

void MoveStore::Closer::operator()(sqlite3* database) const { sqlite3_close(database); }

Status MoveStore::add(std::span<const local::Move> moves, std::span<const local::EndedJob> jobs,
                      std::span<const local::Checkpointed> checkpoints) {
  return with_file([&]() -> Status {
    DROVER_CHECK(run("BEGIN IMMEDIATE"));
    Status added = insert(moves);
    if (added) added = insert(jobs);
    if (added && !checkpoints.empty()) added = insert(checkpoints);
    if (added) added = run("COMMIT");
    // After some errors SQLite has done so itself.
    if (!added && sqlite3_get_autocommit(database_.get()) == 0) static_cast<void>(run("ROLLBACK"));
    return added;
  });
}

Status MoveStore::insert(std::span<const local::Move> moves) {
  Query query(database_.get(), path_,
              "INSERT INTO moves (ended_ms, command, pid, uid, source, target, reason, bytes,"
              " freeze_ns, duration_ns, error, rounds, saved_bytes)"
              " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)");
  for (const local::Move& move : moves)
    DROVER_CHECK(query.with(move.when_ms())
                     .with_blob(move.command())
                     .with(move.pid())
                     .with(move.uid())
                     .with_text(move.from())
                     .with_text(move.to())
                     .with_text(move.reason())
                     .with(as_signed(move.bytes()))
                     .with(as_signed(move.freeze_ns()))
                     .with(as_signed(move.duration_ns()))
                     .with_blob(move.error())
                     .with(as_signed(move.rounds()))
                     .with(as_signed(move.saved_bytes()))
                     .run());
  return keep_latest("moves");
}

Status MoveStore::insert(std::span<const local::EndedJob> jobs) {
  Query query(database_.get(), path_,
              "INSERT INTO jobs (ended_ms, command, uid, home_ns, away_ns, wall_ns, moves)"
              " VALUES (?, ?, ?, ?, ?, ?, ?)");
  for (const local::EndedJob& job : jobs) {
    if (!job.home().empty()) {
      DROVER_CHECK(insert_guest(job));
      continue;
    }
    DROVER_CHECK(query.with(job.when_ms())
                     .with_blob(job.command())
                     .with(job.uid())
                     .with(as_signed(job.cpu_home_ns()))
                     .with(as_signed(job.cpu_away_ns()))
                     .with(as_signed(job.wall_ns()))
                     .with(as_signed(job.moves()))
                     .run());
  }
  DROVER_CHECK(keep_latest("guests"));
  return keep_latest("jobs");
}

Status MoveStore::insert_guest(const local::EndedJob& guest) {
  return Query(database_.get(), path_,
               "INSERT INTO guests (ended_ms, command, user, home, cpu_ns, wall_ns)"
               " VALUES (?, ?, ?, ?, ?, ?)")
      .with(guest.when_ms())
      .with_blob(guest.command())
      .with_text(guest.user().empty() ? std::to_string(guest.uid()) : guest.user())
      .with_text(guest.home())
      .with(as_signed(guest.cpu_away_ns()))
      .with(as_signed(guest.wall_ns()))
      .run();
}

Status MoveStore::insert(std::span<const local::Checkpointed> checkpoints) {
  Query query(database_.get(), path_,
              "INSERT INTO checkpoints (ended_ms, command, uid, bytes, freeze_ns, duration_ns,"
              " error) VALUES (?, ?, ?, ?, ?, ?, ?)");
  for (const local::Checkpointed& checkpoint : checkpoints)
    DROVER_CHECK(query.with(checkpoint.when_ms())
                     .with_blob(checkpoint.command())
                     .with(checkpoint.uid())
                     .with(as_signed(checkpoint.bytes()))
                     .with(as_signed(checkpoint.freeze_ns()))
                     .with(as_signed(checkpoint.duration_ns()))
                     .with_blob(checkpoint.error())
                     .run());
  return keep_latest("checkpoints");
}

// Ids have no gaps.
Status MoveStore::keep_latest(const char* table) {
  const std::string name = table;
  return Query(database_.get(), path_,
               "DELETE FROM " + name + " WHERE id <= (SELECT max(id) FROM " + name + ") - ?")
      .with(as_signed(most_))
      .run();
}

Result<local::MoveList> MoveStore::list(std::optional<uid_t> owner,
                                        const local::ListMoves& request) {
  local::MoveList list;
  DROVER_CHECK(with_file([&]() -> Status {
    list.Clear();
    Query query(database_.get(), path_,
                "SELECT id, ended_ms, command, pid, uid, source, target, reason, bytes, freeze_ns,"
                " duration_ns, error, rounds, saved_bytes FROM moves"
                " WHERE id > ?1 AND id < ?2 AND (?3 < 0 OR uid = ?3)"
                " ORDER BY id DESC LIMIT ?4");
    query.with(as_signed(request.after_id()))
        .with(request.before_id() ? as_signed(request.before_id()) : INT64_MAX)
        .with(as_value(owner))
        .with(request.most() ? request.most() : kUsualList);
    return collect(query, move_of, *list.mutable_moves());
  }));
  return list;
}

Result<local::MoveSums> MoveStore::sum(std::optional<uid_t> owner, const std::string& by,
                                       std::int64_t since_ms) {
  const char* key = by == "node" ? "target" : key_of_sums(by);
  if (key == nullptr)
    return invalid_input("moves can be grouped by node, user, program, hour or day");
  return sum_of_table("moves", key, owner, is_time(by), since_ms);
}

Result<local::MoveSums> MoveStore::sum_checkpoints(std::optional<uid_t> owner,
                                                   const std::string& by, std::int64_t since_ms) {
  const char* key = key_of_sums(by);
  if (key == nullptr)
    return invalid_input("checkpoints can be grouped by user, program, hour or day");
  return sum_of_table("checkpoints", key, owner, is_time(by), since_ms);
}

Result<local::MoveSums> MoveStore::sum_of_table(const char* table, const char* key,
                                                std::optional<uid_t> owner, bool by_time,
                                                std::int64_t since_ms) {
  const std::string order = by_time ? "1 DESC" : "2 DESC, 3 DESC, 1";
  const char* of_pre_copy =
      std::string_view(table) == "moves" ? "total(rounds), total(saved_bytes)" : "0, 0";
  local::MoveSums sums;
  DROVER_CHECK(with_file([&]() -> Status {
    sums.Clear();
    // total() is a floating sum, which does not overflow.
    Query query(database_.get(), path_,
                "SELECT " + std::string(key) +
                    ", total(length(error) = 0), total(length(error) > 0), total(bytes),"
                    " total(freeze_ns), max(freeze_ns), total(duration_ns), " +
                    of_pre_copy + " FROM " + table +
                    " WHERE ended_ms >= ?1 AND (?2 < 0 OR uid = ?2) GROUP BY 1 ORDER BY " + order +
                    " LIMIT ?3");
    query.with(since_ms).with(as_value(owner)).with(kMostSums);
    return collect(query, sum_of, *sums.mutable_sums());
  }));
  return sums;
}

Result<local::JobSums> MoveStore::sum_jobs(std::optional<uid_t> owner, const std::string& by,
                                           std::int64_t since_ms) {
  const char* key = key_of_sums(by);
  if (key == nullptr) return invalid_input("jobs can be grouped by user, program, hour or day");
  const std::string order = is_time(by) ? "1 DESC" : "total(home_ns + away_ns) DESC, 1";
  local::JobSums sums;
  DROVER_CHECK(with_file([&]() -> Status {
    sums.Clear();
    Query query(
        database_.get(), path_,
        "SELECT " + std::string(key) +
            ", count(*), total(moves > 0), total(home_ns), total(away_ns), total(wall_ns)"
            " FROM jobs WHERE ended_ms >= ?1 AND (?2 < 0 OR uid = ?2) GROUP BY 1 ORDER BY " +
            order + " LIMIT ?3");
    query.with(since_ms).with(as_value(owner)).with(kMostSums);
    return collect(query, job_sum_of, *sums.mutable_sums());
  }));
  return sums;
}

Result<local::JobSums> MoveStore::sum_guests(const std::string& by, std::int64_t since_ms) {
  const char* key = by == "node" ? "home" : by == "user" ? "user || '@' || home" : key_of_sums(by);
  if (key == nullptr)
    return invalid_input("guests can be grouped by node, user, program, hour or day");
  local::JobSums sums;
  DROVER_CHECK(with_file([&]() -> Status {
    sums.Clear();
    Query query(database_.get(), path_,
                fmt::format("SELECT {}, count(*), 0, 0, total(cpu_ns), total(wall_ns) FROM guests"
                            " WHERE ended_ms >= ?1 GROUP BY 1 ORDER BY {} LIMIT ?2",
                            key, is_time(by) ? "1 DESC" : "5 DESC, 1"));
    query.with(since_ms).with(kMostSums);
    return collect(query, job_sum_of, *sums.mutable_sums());
  }));
  return sums;
}

std::string MoveStore::damage(std::int64_t since_ms) const {
  const std::string aside = path_ + kAside;
  // Its ctime is that of the rename.
  struct stat status {};
  if (::stat(aside.c_str(), &status) < 0 || status.st_ctime < since_ms / 1000) return "";
  return fmt::format(
      "the history was damaged: entries before {} are missing; remove {} to clear this message",
      local_time(status.st_ctime, "%F %R"), aside);
}

Status MoveStore::with_file(const std::function<Status()>& work) {
  const auto attempt = [&]() -> Status {
    if (!database_) DROVER_CHECK(open());
    return work();
  };
  Status done = attempt();
  if (done || done.error().code != kDamaged) return done;
  DROVER_CHECK(move_aside(done.error().what));
  return attempt();
}

Status MoveStore::open() {
  {
    // SQLite would make it readable for all. Closed before SQLite opens it: that ends all locks
    // that this process has on the file (fcntl(2)).
    const OwnedFd file(::open(path_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, kOurs));
    if (!file || ::fchmod(file.get(), kOurs) < 0) return errno_error(path_);
  }
  sqlite3* opened = nullptr;
  const int code =
      sqlite3_open_v2(path_.c_str(), &opened, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, nullptr);
  database_.reset(opened);
  Status ready = code == SQLITE_OK ? Status() : Status(error_of(opened, path_));
  // Alone with the file it maps no memory of it, so that a bad disk is an error and no SIGBUS.
  for (const char* setting : {"PRAGMA locking_mode = EXCLUSIVE", "PRAGMA journal_mode = WAL",
                              "PRAGMA synchronous = NORMAL"})
    if (ready) ready = run(setting);
  if (ready) ready = update_schema();
  if (!ready) database_.reset();
  return ready;
}

Status MoveStore::update_schema() {
  std::size_t version = 0;
  {
    Query query(database_.get(), path_, "PRAGMA user_version");
    DROVER_TRY(const bool known, query.next());
    if (known) version = static_cast<std::size_t>(query.number(0));
  }
  if (version > kSchema.size())
    return Error{kDamaged, path_ + ": written by a newer version of migrated"};
  for (; version < kSchema.size(); ++version) {
    DROVER_CHECK(run("BEGIN IMMEDIATE"));
    DROVER_CHECK(run(kSchema[version]));
    DROVER_CHECK(run("PRAGMA user_version = " + std::to_string(version + 1)));
    DROVER_CHECK(run("COMMIT"));
  }
  DROVER_CHECK(run(kCheckpointsTable));
  DROVER_CHECK(run(kGuestsTable));
  for (const char* column : {"rounds", "saved_bytes"}) DROVER_CHECK(add_to_moves(column));
  return {};
}

/// No version of its own either: releases name the columns that they use.
Status MoveStore::add_to_moves(const std::string& column) {
  {
    Query query(database_.get(), path_, "SELECT 1 FROM pragma_table_info('moves') WHERE name = ?");
    DROVER_TRY(const bool is_there, query.with_text(column).next());
    if (is_there) return {};
  }
  return run("ALTER TABLE moves ADD COLUMN " + column + " INTEGER NOT NULL DEFAULT 0");
}

Status MoveStore::run(const std::string& sql) { return Query(database_.get(), path_, sql).run(); }

Status MoveStore::move_aside(const std::string& why) {
  database_.reset();
  const std::string aside = path_ + kAside;
  if (std::rename(path_.c_str(), aside.c_str()) < 0) return errno_error(path_);
  // A new file would take up what is in there.
  std::rename((path_ + "-wal").c_str(), (aside + "-wal").c_str());
  log_warn("move history: {}; renamed it to {} and started a new one", why, aside);
  return {};
}

}  // namespace drover
