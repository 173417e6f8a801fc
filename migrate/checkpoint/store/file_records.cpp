#include "migrate/checkpoint/store/file_records.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "common/clock.h"
#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {
namespace {

JobFile describe_file(const std::string& path, const FileUse& use, const struct stat& status) {
  JobFile entry;
  entry.set_path(path);
  entry.set_kind(kind_of_mode(status.st_mode));
  entry.set_mode(status.st_mode & ACCESSPERMS);
  entry.set_size(static_cast<std::uint64_t>(status.st_size));
  entry.set_modified_ns(in_ns(status.st_mtim));
  entry.set_inode(status.st_ino);
  // Otherwise its next change may leave its times as they are.
  if (!use.written && !use.was_perhaps_mapped && latest_ns(status.st_ctim) < now_ns(CLOCK_REALTIME))
    entry.set_changed_ns(in_ns(status.st_ctim));
  entry.set_written(use.written);
  entry.set_appended(use.written && !use.has_offset);
  entry.set_closed(use.closed);
  entry.set_own(use.own);
  entry.set_listed(use.listed);
  if (use.listed) entry.set_born_ns(birth_ns(path));
  // Packages bring more than code: locales, archives of classes.
  const bool is_of_package =
      status.st_uid == 0 && (is_within(path, "/usr") || is_within(path, "/opt"));
  entry.set_installed(!use.closed && !use.written && (use.executed || is_of_package));
  if (S_ISLNK(status.st_mode)) entry.set_target(link_target(path));
  return entry;
}

bool is_same_state(const JobFile& one, const JobFile& other) {
  return one.changed_ns() != 0 && one.inode() == other.inode() && one.size() == other.size() &&
         one.modified_ns() == other.modified_ns() && one.changed_ns() == other.changed_ns();
}

}  // namespace

FileRecords::FileRecords(std::string draft, const Checkpoint& earlier)
    : draft_(std::move(draft)), earlier_path_(earlier.path) {
  for (const JobFile& file : earlier.manifest.files())
    if (!file.written() && !file.sha256().empty()) earlier_.emplace(file.path(), file);
  if (struct statvfs disk{}; ::statvfs(draft_.c_str(), &disk) == 0 && disk.f_blocks != 0)
    room_bytes_ = disk.f_bavail * disk.f_frsize / 2;
}

void FileRecords::read_ahead(const Survey& survey, std::int64_t began_ns) {
  began_ns_ = began_ns;
  static_cast<void>(describe(survey, /*is_frozen=*/false));
  for (Record& record : records_) {
    const JobFile& entry = record.entry;
    if (entry.kind() != JobFile::REGULAR) continue;
    if (!entry.written()) {
      if (entry.changed_ns() != 0 && record_unwritten(record)) ahead_[entry.path()] = entry;
    } else if (!record.is_copied && !record.use.in_place) {
      const auto file = NamedFile::open(entry.path(), O_RDONLY);
      Begun begun{entry.inode(), {}};
      if (file && begun.digest.extend(*file, entry.size()))
        begun_.emplace(entry.path(), std::move(begun));
    }
  }
}

Status FileRecords::take(const Survey& survey) {
  streams_ = survey.streams;
  DROVER_CHECK(describe(survey, /*is_frozen=*/true));
  for (Record& record : records_) {
    if (record.entry.kind() != JobFile::REGULAR) continue;
    Status taken = record.use.written ? record_written(record) : record_unwritten(record);
    if (taken) continue;
    if (!record.use.closed || taken.error().code == ENOSPC) return taken;
    // It is unreadable, or another process is writing it.
    record.entry.clear_copy();
    record.entry.clear_sha256();
  }
  return {};
}

Status FileRecords::finish(const std::set<std::string>& shared, Manifest& manifest) {
  for (const StreamUse& use : streams_) *manifest.add_streams() = use;
  for (Record& record : records_) {
    JobFile& entry = record.entry;
    entry.set_shared(shared.contains(entry.path()));
    if (entry.shared() && entry.kind() == JobFile::FIFO)
      return unmovable("the job shares the FIFO " + entry.path() + " with another process");
    // An output that others write to as well, as nohup.out, is like a pipe.
    entry.set_outside(entry.shared() && !record.use.streams.empty());
    for (StreamUse& use : record.use.streams) {
      if (!entry.outside()) use.set_path(entry.path());
      if (entry.outside() || use.fd() == static_cast<int>(use.stream()))
        *manifest.add_streams() = use;
    }
    if (!entry.copy().empty() && entry.sha256().empty()) {
      DROVER_TRY(*entry.mutable_sha256(), digest_of_copy(entry));
    }
    copies_.erase(entry.copy());
    *manifest.add_files() = entry;
  }
  for (const std::string& unused : copies_) ::unlink(child_path(draft_, unused).c_str());
  return sync_file_systems();
}

std::string FileRecords::warning() const {
  const auto is_missed = [](const Record& record) {
    return record.need <= Need::kInstalled && !record.is_copied;
  };
  const auto first = std::ranges::find_if(records_, is_missed);
  if (first == records_.end()) return "";
  const auto more = std::ranges::count_if(records_, is_missed) - 1;
  return fmt::format("it has no room for a copy of {}{}, which a restart needs unchanged",
                     first->entry.path(), more > 0 ? fmt::format(" and {} more", more) : "");
}

Status FileRecords::describe(const Survey& survey, bool is_frozen) {
  records_.clear();
  for (const auto& [path, use] : survey.files) {
    struct stat status {};
    if (::lstat(path.c_str(), &status) < 0) {
      if (is_frozen && !use.closed) return errno_error(path);
      continue;
    }
    Record record{describe_file(path, use, status), use, status.st_dev};
    // It may have been made for the job, or while that was not watched.
    if (!use.closed && status.st_uid == ::getuid() &&
        (in_ns(status.st_mtim) >= began_ns_ || is_temporary(path)))
      record.use.own = true;
    record.need = need_of(record);
    records_.push_back(std::move(record));
  }
  choose_copies();
  return {};
}

FileRecords::Need FileRecords::need_of(const Record& record) {
  const JobFile& entry = record.entry;
  const FileUse& use = record.use;
  if (entry.kind() != JobFile::REGULAR) return Need::kNone;
  if (entry.own() && is_temporary(entry.path())) return Need::kNeeded;
  if (!use.closed && is_silly_renamed(entry.path())) return Need::kNeeded;
  if (use.written)
    return use.in_place || entry.size() <= kLargestExtended ? Need::kNeeded : Need::kNone;
  if (entry.installed()) return Need::kInstalled;
  if (use.own) return Need::kOwn;
  return use.is_near ? Need::kNear : Need::kNone;
}

void FileRecords::choose_copies() {
  std::ranges::stable_sort(records_, {}, [](const Record& record) {
    const auto size = static_cast<std::int64_t>(record.entry.size());
    return std::tuple(record.need, record.use.closed,
                      record.need == Need::kOwn ? -record.entry.modified_ns() : size);
  });
  std::array<Allowance, 5> left = {kForNeeded, kForInstalled, kForOwn, kForNear, Allowance{0, 0}};
  std::uint64_t room = room_bytes_;
  for (Record& record : records_) {
    Allowance& allowed = left.at(static_cast<std::size_t>(record.need));
    const std::uint64_t size = record.entry.size();
    record.is_copied = allowed.files > 0 && size <= std::min(allowed.bytes, room);
    if (!record.is_copied) continue;
    allowed = {allowed.bytes - size, allowed.files - 1};
    room -= size;
  }
}

Status FileRecords::record_unwritten(Record& record) {
  JobFile& entry = record.entry;
  const bool is_digested = (!entry.closed() || entry.own()) && entry.size() <= kLargestDigested;
  if ((!record.is_copied && !is_digested) || reuse(record)) return {};
  DROVER_TRY(const NamedFile file, NamedFile::open(entry.path(), O_RDONLY | O_NOFOLLOW));
  if (record.is_copied) {
    DROVER_CHECK(copy(file, entry));
  } else {
    DROVER_TRY(*entry.mutable_sha256(), digest_of_prefix(file, entry.size()));
  }
  DROVER_TRY(const struct stat status, file.status());
  if (in_ns(status.st_mtim) == entry.modified_ns() && status.st_ino == entry.inode()) return {};
  return try_again(entry.path() + " changed during the checkpoint");
}

/// A linked copy is read once more, or its damage would be passed on to all later checkpoints.
bool FileRecords::reuse(Record& record) {
  JobFile& entry = record.entry;
  const auto serves = [&](const JobFile& known) {
    return is_same_state(known, entry) && (!record.is_copied || !known.copy().empty());
  };
  if (const auto ahead = ahead_.find(entry.path());
      ahead != ahead_.end() && serves(ahead->second)) {
    entry.set_copy(ahead->second.copy());
    entry.set_sha256(ahead->second.sha256());
    return true;
  }
  const auto earlier = earlier_.find(entry.path());
  if (earlier == earlier_.end() || !serves(earlier->second)) return false;
  if (record.is_copied) {
    entry.set_copy(next_copy_name());
    if (::link(child_path(earlier_path_, earlier->second.copy()).c_str(),
               child_path(draft_, entry.copy()).c_str()) < 0)
      return false;
    const auto digest = digest_of_copy(entry);
    if (!digest || *digest != earlier->second.sha256()) return false;
  }
  entry.set_sha256(earlier->second.sha256());
  return true;
}

Status FileRecords::record_written(Record& record) {
  JobFile& entry = record.entry;
  DROVER_TRY(const NamedFile file, NamedFile::open(entry.path(), O_RDONLY));
  if (record.is_copied) return copy(file, entry);
  // To read a database that is too large to be copied would make the pause as long.
  if (record.use.in_place && !record.use.mapped && entry.size() > kForNeeded.bytes) return {};
  PrefixDigest digest;
  const auto begun = begun_.find(entry.path());
  if (begun != begun_.end() && !record.use.in_place && begun->second.inode == entry.inode() &&
      begun->second.digest.size() <= entry.size())
    digest = std::move(begun->second.digest);
  DROVER_CHECK(digest.extend(file, entry.size()));
  entry.set_sha256(digest.finish());
  return {};
}

// Its digest is taken later, of the copy.
Status FileRecords::copy(const NamedFile& file, JobFile& entry) {
  entry.set_copy(next_copy_name());
  DROVER_TRY(const NamedFile to,
             NamedFile::open(child_path(draft_, entry.copy()), O_WRONLY | O_CREAT | O_EXCL));
  DROVER_CHECK(copy_rest(file, 0, to));
  DROVER_TRY(const struct stat status, to.status());
  entry.set_size(static_cast<std::uint64_t>(status.st_size));
  return {};
}

// An earlier attempt may have left a file of that name.
std::string FileRecords::next_copy_name() {
  std::string name = "file-" + std::to_string(copies_.size() + 1);
  ::unlink(child_path(draft_, name).c_str());
  copies_.insert(name);
  return name;
}

Result<std::string> FileRecords::digest_of_copy(const JobFile& entry) const {
  DROVER_TRY(const NamedFile file, NamedFile::open(child_path(draft_, entry.copy()), O_RDONLY));
  return digest_of_prefix(file, entry.size());
}

// Whole file systems, for the job also counts on the files that it has written and closed.
Status FileRecords::sync_file_systems() const {
  std::set<dev_t> synced;
  for (const Record& record : records_) {
    const FileUse& use = record.use;
    const bool is_used =
        use.written || (use.kind == JobFile::DIRECTORY && (!use.closed || use.listed));
    if (!is_used || synced.contains(record.device)) continue;
    // It may be gone by now, or unreadable.
    const auto file = NamedFile::open(record.entry.path(), O_RDONLY);
    if (!file) continue;
    if (::syncfs(file->fd.get()) < 0) return errno_error("write " + file->path + " to disk");
    synced.insert(record.device);
  }
  return {};
}

}  // namespace drover::checkpoint
