#include "migrate/checkpoint/rollback/authorship.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <sstream>

#include "common/clock.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/store/closed_files.h"

namespace drover::checkpoint {
namespace {

/// Whether the file has messages of Drover's from `offset` on, and nothing else. One that objects
/// to this very file does not count, or a refusal would clear the way for the next attempt.
bool has_only_messages_from(const FileHistory& file, std::uint64_t offset) {
  constexpr off_t kMostMessageBytes = 1 << 20;
  const auto from = static_cast<off_t>(std::min<std::uint64_t>(offset, file.now.st_size));
  const off_t size = file.now.st_size - from;
  if (size == 0 || size > kMostMessageBytes) return false;
  std::string rest(size, '\0');
  const auto opened = NamedFile::open(file.path, O_RDONLY);
  if (!opened || ::pread(opened->fd.get(), rest.data(), size, from) != size) return false;
  std::istringstream lines(rest);
  for (std::string line; std::getline(lines, line);)
    if (!line.starts_with("mosrun: ") && !line.starts_with("drover: ")) return false;
  return rest.find(file.path + " ") == std::string::npos;
}

}  // namespace

// A container has the machine's clock since boot, but a /proc of its own.
std::int64_t own_boot_ns() {
  const std::int64_t now = now_ns(CLOCK_REALTIME);
  struct stat proc {};
  const bool is_dated = ::stat("/proc", &proc) == 0 && in_ns(proc.st_ctim) <= now;
  return std::max(now - now_ns(CLOCK_BOOTTIME), is_dated ? in_ns(proc.st_ctim) : 0);
}

Authorship::Authorship(const Manifest& manifest, const Changes& changes, ServerClocks& clocks,
                       std::int64_t boot_ns)
    : manifest_(manifest),
      changes_(changes),
      clocks_(clocks),
      has_rebooted_(!changes.is_complete && changes.host == own_host_name() &&
                    boot_ns > changes.until_ns),
      ended_ns_(changes.is_complete ? changes.until_ns
                : has_rebooted_     ? boot_ns
                                    : INT64_MAX) {}

Author Authorship::of(const FileHistory& file) const {
  if (file.logged.by_job || file.was_open())
    return is_changed_by_others(file) ? Author::kBoth : Author::kJob;
  // A write through a mapping is logged only when that ends.
  const bool may_be_mapped = !changes_.is_complete && file.then != nullptr && file.then->closed() &&
                             file.exists && S_ISREG(file.now.st_mode) && !file.logged.by_others &&
                             !has_changed_after_end(file.path, file.now);
  if (!file.is_in_jobs_directory)
    return may_be_mapped || may_be_unlogged(file) ? guess(file) : Author::kOthers;
  if (!is_changed_by_others(file))
    return file.then == nullptr && may_have_arrived(file) ? Author::kUnknown : Author::kJob;
  return file.then != nullptr ? Author::kBoth : Author::kOthers;
}

bool Authorship::has_gap(const std::string& directory) const {
  return !changes_.is_complete || !is_watched(directory);
}

// That a file is gone is dated by its directory, whose time later changes overwrite.
bool Authorship::may_be_unlogged(const FileHistory& file) const {
  const std::string directory = parent_path(file.path);
  if (!has_gap(directory)) return false;
  struct stat dated = file.now;
  if (!file.exists && ::stat(directory.c_str(), &dated) < 0) return false;
  const TimeRange changed = clocks_.changed(file.exists ? file.path : directory, dated);
  return changed.latest_ns >= (is_watched(directory) ? changes_.until_ns : manifest_.taken_ns()) &&
         (!file.exists || file.was_open() || changed.earliest_ns <= ended_ns_);
}

// Of another machine we cannot tell when it crashed.
bool Authorship::is_log_broken() const {
  return changes_.has_lost ||
         (!changes_.is_complete && !has_rebooted_ && changes_.host == own_host_name());
}

// Who restarts a job may repeat a redirection that empties the file. Only mosrun writes to a
// standard error that it keeps among the checkpoints. A copy of a file has a new ctime, and a
// program can set any mtime.
bool Authorship::is_changed_by_others(const FileHistory& file) const {
  if (file.then != nullptr && file.then->shared()) return true;
  const bool is_kept_by_mosrun = is_checkpoint_entry(parent_path(file.path));
  std::set<int> streams;
  bool is_for_job_alone = false;
  for (const StreamUse& use : manifest_.streams()) {
    if (use.stream() == STDIN_FILENO || use.path() != file.path) continue;
    streams.insert(use.stream());
    is_for_job_alone = (use.flags() & O_APPEND) == 0 || is_kept_by_mosrun;
  }
  if (is_for_job_alone) {
    if (file.now.st_size == 0 || (is_kept_by_mosrun && !streams.contains(STDOUT_FILENO)))
      return false;
    if (streams.contains(STDERR_FILENO) && has_gained_only_messages(file)) return false;
  }
  if (file.logged.by_others) return true;
  if (!file.exists || S_ISDIR(file.now.st_mode)) return false;
  return (has_changed_after_end(file.path, file.now) &&
          clocks_.modified(file.path, file.now).earliest_ns > ended_ns_) ||
         ((file.then != nullptr || file.logged.by_job) && may_have_arrived(file));
}

// Since it was emptied, since the checkpoint, or since the job's end. A log that a crash has cut
// short does not say where the job's output ends.
bool Authorship::has_gained_only_messages(const FileHistory& file) const {
  if (has_only_messages_from(file, 0)) return true;
  if (file.then != nullptr && has_only_messages_from(file, file.then->size())) return true;
  return changes_.is_complete && !file.logged.by_others &&
         changes_.stderr_inode == file.now.st_ino &&
         has_only_messages_from(file, changes_.stderr_size);
}

// After the job's end, with an old mtime, as by mv(1) or cp -p. The ctime says nothing if the
// checkpoints have been copied too, or if a restart that failed has put the file back.
bool Authorship::may_have_arrived(const FileHistory& file) const {
  return file.exists && has_changed_after_end(file.path, file.now) &&
         birth_ns(manifest_.directory()) <= ended_ns_ &&
         (file.then == nullptr || file.then->modified_ns() != in_ns(file.now.st_mtim));
}

// In the moments before a crash it was the job, if the file is its own, or nobody else has been at
// work in that directory.
Author Authorship::guess(const FileHistory& file) const {
  const std::string directory = parent_path(file.path);
  const bool is_own = file.then != nullptr && file.then->own();
  if (file.logged.by_others) return is_own && file.exists ? Author::kUnknown : Author::kOthers;
  if (is_own) return Author::kJob;
  struct stat parent {};
  if (::stat(directory.c_str(), &parent) < 0 || (parent.st_mode & S_ISVTX) != 0 ||
      (file.then == nullptr && file.now.st_uid != ::geteuid()))
    return Author::kOthers;
  const bool is_dated = file.exists || !has_changed_after_end(directory, parent);
  const bool was_alone = is_watched(directory) && !changes_.shared_directories.contains(directory);
  return has_rebooted_ && is_dated && was_alone ? Author::kJob : Author::kUnknown;
}

bool Authorship::has_changed_after_end(const std::string& path, const struct stat& status) const {
  return clocks_.changed(path, status).earliest_ns > ended_ns_;
}

bool Authorship::is_watched(const std::string& directory) const {
  return changes_.until_ns != 0 && !changes_.has_lost && !changes_.unwatched.contains(directory);
}

}  // namespace drover::checkpoint
