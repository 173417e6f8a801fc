#include "migrate/checkpoint/changes/change_log.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <thread>

#include "common/durable_file.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/files/sized_records.h"

namespace drover::checkpoint {
namespace {

/// `began_ns`: when the log of the record did; 0 if all was watched until then.
void add_watched(const ChangeRecord& record, std::int64_t began_ns, Changes& changes) {
  // The watcher takes the time before it searches.
  constexpr std::int64_t kSearchTurnNs = 100'000'000;
  changes.partly_watched.insert(record.partly_watched().begin(), record.partly_watched().end());
  for (const std::uint64_t hash : record.watched())
    changes.watched_since_ns.try_emplace(hash, began_ns);
  for (const std::uint64_t hash : record.watched_from_now())
    changes.watched_since_ns.try_emplace(hash, record.until_ns() + kSearchTurnNs);
  for (const RenamedWatch& watch : record.renamed_watches())
    changes.watched_since_ns.try_emplace(watch.key(), watch.since_ns());
}

/// After a crash a file may end with half a record, or with zeros, which are empty records.
/// `is_unbroken`: the log before has said that it goes on in this one. Gives the same of this.
bool add_change_log(std::string_view text, bool is_unbroken, Changes& changes) {
  bool is_continued = false;
  changes.unused_pipes.clear();
  const std::int64_t began_ns = changes.partly_watched.empty() ? 0 : changes.until_ns;
  bool is_first = true;
  for (ChangeRecord record; take_record(text, record); is_first = false) {
    if (!is_first && record.until_ns() == 0) break;
    changes.outputs.insert(record.outputs().begin(), record.outputs().end());
    for (const Change& change : record.changes()) changes.add(change);
    for (const ChangedDirectory& directory : record.changed_directories())
      changes.changed_directories.emplace(directory.path(), directory.handle());
    changes.unwatched.insert(record.unwatched().begin(), record.unwatched().end());
    changes.unused_pipes.insert(record.watched_pipes().begin(), record.watched_pipes().end());
    for (const std::uint64_t pipe : record.used_pipes()) changes.unused_pipes.erase(pipe);
    changes.used_pipes.insert(record.used_pipes().begin(), record.used_pipes().end());
    if (is_first) continue;
    if (changes.from_ns == 0) changes.from_ns = record.until_ns();
    add_watched(record, began_ns, changes);
    changes.has_lost = changes.has_lost || record.lost() || !is_unbroken;
    if (!record.host().empty()) changes.host = record.host();
    if (record.stderr_inode() != 0) {
      changes.stderr_inode = record.stderr_inode();
      changes.stderr_size = record.stderr_size();
    }
    changes.until_ns = record.until_ns();
    changes.is_complete = record.ended();
    is_continued = record.continued();
  }
  return is_continued;
}

bool has_one_record_at_most(std::string_view text) {
  ChangeRecord first;
  return !take_record(text, first) || text.empty();
}

}  // namespace

void Changes::add(const Change& change) {
  PathChanges& known = paths[change.path()];
  if (change.kind() == Change::BY_OTHERS) {
    known.by_others = true;
    shared_directories.insert(parent_path(change.path()));
    return;
  }
  known.by_job = true;
  if (change.kind() == Change::WRITTEN)
    known.written = true;
  else if (!known.is_renamed())
    known.first_naming = change.kind();
}

std::uint64_t ChangeLogs::newest() const {
  const std::set<std::uint64_t> all = numbers();
  return all.empty() ? 0 : *all.rbegin();
}

Status ChangeLogs::begin(std::uint64_t number, const ChangeRecord& first) const {
  if (::mkdir(path_.c_str(), 0700) < 0 && errno != EEXIST) return errno_error(path_);
  for (const std::uint64_t other : numbers())
    if (other >= number) ::unlink(path_of(other).c_str());
  DROVER_TRY(const NamedFile log, NamedFile::open(path_of(number), O_WRONLY | O_CREAT | O_EXCL));
  return write_all(log, as_bytes(record_text(first)));
}

Result<NamedFile> ChangeLogs::open(std::uint64_t number) const {
  return NamedFile::open(path_of(number), O_RDWR | O_APPEND | O_NOFOLLOW);
}

void ChangeLogs::remove_before(std::uint64_t number) const {
  for (const std::uint64_t other : numbers())
    if (other < number) ::unlink(path_of(other).c_str());
}

Status ChangeLogs::await_watcher() const {
  constexpr std::chrono::milliseconds kPause{5};
  std::chrono::milliseconds left = kWatcherPatience;
  for (const std::uint64_t number : numbers()) {
    DROVER_TRY(const NamedFile log, open(number));
    for (; ::flock(log.fd.get(), LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK; left -= kPause) {
      if (left.count() <= 0) return try_again(parent_path(path_) + ": its job is still running");
      std::this_thread::sleep_for(kPause);
    }
  }
  return {};
}

// A checkpointer may have died before it handed its log over. The one before has gone on then.
Changes ChangeLogs::read_from(std::uint64_t number) const {
  Changes changes;
  bool is_unbroken = true;
  std::set<std::uint64_t> all = numbers();
  for (auto at = all.insert(number).first; at != all.end(); ++at) {
    const auto text = read_small_file(path_of(*at), kLargestLog);
    if (!text) {
      is_unbroken = false;
    } else if (*at == number || !has_one_record_at_most(*text)) {
      is_unbroken = add_change_log(*text, is_unbroken, changes);
    }
  }
  return changes;
}

std::set<std::uint64_t> ChangeLogs::numbers() const {
  std::set<std::uint64_t> all;
  for (const std::string& path : list_directory(path_).value_or(std::vector<std::string>())) {
    const std::uint64_t number = std::strtoull(base_name(path).c_str(), nullptr, 10);
    if (path == path_of(number)) all.insert(number);
  }
  return all;
}

Result<ChangeRecord> read_first_record(const NamedFile& log) {
  const Error damaged = malformed(log.path + " is damaged");
  std::uint32_t size = 0;
  if (::pread(log.fd.get(), &size, sizeof size, 0) != sizeof size ||
      size > ChangeLogs::kLargestLog / 4)
    return damaged;
  std::string text(size, '\0');
  ChangeRecord record;
  if (::pread(log.fd.get(), text.data(), size, sizeof size) != size ||
      !record.ParseFromString(text))
    return damaged;
  return record;
}

std::string own_host_name() {
  utsname names{};
  ::uname(&names);
  return names.nodename;
}

}  // namespace drover::checkpoint
