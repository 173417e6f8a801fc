#include "migrate/checkpoint/file_records.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

namespace drover::checkpoint {
namespace {

JobFile describe_file(const std::string& path, const FileUse& use, const struct stat& status) {
  JobFile entry;
  entry.set_path(path);
  entry.set_kind(use.kind);
  entry.set_mode(status.st_mode & ACCESSPERMS);
  entry.set_size(static_cast<std::uint64_t>(status.st_size));
  entry.set_modified_ns(in_ns(status.st_mtim));
  entry.set_inode(status.st_ino);
  entry.set_changed_ns(in_ns(status.st_ctim));
  entry.set_written(use.written);
  return entry;
}

bool is_same_state(const JobFile& one, const JobFile& other) {
  return one.inode() == other.inode() && one.size() == other.size() &&
         one.modified_ns() == other.modified_ns() && one.changed_ns() == other.changed_ns();
}

/// Of a file that the job only reads, and that anybody may have changed since the pause.
Status digest_unwritten(const NamedFile& file, JobFile& entry) {
  auto digest = digest_of_prefix(file, entry.size());
  DROVER_TRY(const struct stat status, file.status());
  if (in_ns(status.st_mtim) != entry.modified_ns())
    return try_again(file.path + " changed during the checkpoint");
  DROVER_TRY(*entry.mutable_sha256(), std::move(digest));
  return {};
}

}  // namespace

void FileRecords::read_ahead(const Survey& survey) {
  for (const auto& [path, use] : survey.files) {
    if (!use.written || use.in_place) continue;
    const auto file = NamedFile::open(path, O_RDONLY);
    const auto status = file ? file->status() : file.error();
    if (!status || static_cast<std::uint64_t>(status->st_size) <= kLargestCopy) continue;
    Begun begun{status->st_ino, {}};
    if (begun.digest.extend(*file, static_cast<std::uint64_t>(status->st_size)))
      begun_.emplace(path, std::move(begun));
  }
}

Status FileRecords::take(const Survey& survey, const std::string& draft, std::int64_t began_ns) {
  streams_ = survey.streams;
  std::set<std::string> made_by_job;
  for (const auto& [path, use] : survey.files) {
    // To open a FIFO would make us one of its readers.
    DROVER_TRY(NamedFile file,
               NamedFile::open(path, use.kind == JobFile::REGULAR ? O_RDONLY : O_PATH));
    DROVER_TRY(const struct stat status, file.status());
    if (status.st_uid == ::getuid() && in_ns(status.st_mtim) >= began_ns) made_by_job.insert(path);
    records_.push_back({describe_file(path, use, status), std::move(file), use});
  }
  std::ranges::sort(records_, {}, [](const Record& record) { return record.entry.size(); });
  std::uint64_t copied = 0;
  for (Record& record : records_) {
    if (record.use.kind != JobFile::REGULAR) continue;
    const std::uint64_t size = record.entry.size();
    const bool is_wanted = record.use.written || made_by_job.contains(record.file.path);
    if (is_wanted && size <= kLargestCopy && copied + size <= kMostCopied) {
      copied += size;
      DROVER_CHECK(copy(record, draft));
    } else if (record.use.written) {
      DROVER_CHECK(digest_written(record));
    }
  }
  return {};
}

// Its digest is taken later, of the copy.
Status FileRecords::copy(Record& record, const std::string& draft) {
  record.entry.set_copy("file-" + std::to_string(++copies_));
  DROVER_TRY(record.copy,
             NamedFile::open(draft + "/" + record.entry.copy(), O_RDWR | O_CREAT | O_EXCL));
  DROVER_CHECK(copy_rest(record.file, 0, record.copy));
  DROVER_TRY(const struct stat status, record.copy.status());
  record.entry.set_size(static_cast<std::uint64_t>(status.st_size));
  return {};
}

Status FileRecords::digest_written(Record& record) {
  PrefixDigest digest;
  const auto begun = begun_.find(record.file.path);
  if (begun != begun_.end() && !record.use.in_place &&
      begun->second.inode == record.entry.inode() &&
      begun->second.digest.size() <= record.entry.size())
    digest = std::move(begun->second.digest);
  DROVER_CHECK(digest.extend(record.file, record.entry.size()));
  record.entry.set_sha256(digest.finish());
  return {};
}

Status FileRecords::finish(const std::set<std::string>& shared, const Manifest& earlier,
                           Manifest& manifest) {
  std::map<std::string_view, const JobFile*> known;
  for (const JobFile& file : earlier.files())
    if (!file.written()) known.emplace(file.path(), &file);
  for (const StreamUse& use : streams_) *manifest.add_streams() = use;
  for (Record& record : records_) {
    JobFile& entry = record.entry;
    entry.set_shared(shared.contains(entry.path()));
    if (entry.shared() && entry.kind() == JobFile::FIFO)
      return unmovable("the job shares the FIFO " + entry.path() + " with another process");
    // An output that others write to as well, as nohup.out, is like a pipe.
    const bool is_outside = entry.shared() && !record.use.streams.empty();
    for (StreamUse& use : record.use.streams) {
      if (!is_outside) use.set_path(entry.path());
      if (is_outside || use.fd() == static_cast<int>(use.stream())) *manifest.add_streams() = use;
    }
    if (is_outside) continue;
    const auto before = known.find(entry.path());
    if (!entry.copy().empty()) {
      DROVER_TRY(*entry.mutable_sha256(), digest_of_prefix(record.copy, entry.size()));
    } else if (entry.kind() == JobFile::REGULAR && !entry.written()) {
      if (before != known.end() && is_same_state(*before->second, entry))
        entry.set_sha256(before->second->sha256());
      else if (entry.size() <= kLargestDigested)
        DROVER_CHECK(digest_unwritten(record.file, entry));
    }
    *manifest.add_files() = entry;
  }
  return sync_file_systems();
}

// Whole file systems, for the job also counts on the files that it has written and closed.
Status FileRecords::sync_file_systems() const {
  std::set<dev_t> synced;
  for (const Record& record : records_) {
    if (!record.use.written && record.use.kind != JobFile::DIRECTORY) continue;
    DROVER_TRY(const struct stat status, record.file.status());
    if (synced.contains(status.st_dev)) continue;
    // Not by O_PATH. A directory may be gone by now, or unreadable.
    const auto file = NamedFile::open(record.file.path, O_RDONLY);
    const int fd = record.use.written ? record.file.fd.get() : file ? file->fd.get() : -1;
    if (fd < 0) continue;
    if (::syncfs(fd) < 0) return errno_error("write " + record.file.path + " to disk");
    synced.insert(status.st_dev);
  }
  return {};
}

}  // namespace drover::checkpoint
