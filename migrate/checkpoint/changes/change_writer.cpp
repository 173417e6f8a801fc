#include "migrate/checkpoint/changes/change_writer.h"

#include <sys/file.h>
#include <unistd.h>

#include <algorithm>

#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/files/sized_records.h"

namespace drover::checkpoint {
namespace {

constexpr unsigned kOwnKinds = (1U << Change::BY_OTHERS) - 1;
/// Beside the kinds, of a directory: the log names a change by others in it.
constexpr unsigned kSharedDirectory = 1U << Change::Kind_ARRAYSIZE;
/// Likewise: the log has it as unwatched.
constexpr unsigned kUnwatchedDirectory = kSharedDirectory << 1;

std::size_t hash_of_path(const std::string& path) { return std::hash<std::string>()(path); }

}  // namespace

PathHashes hashes_upwards(std::string path) {
  PathHashes hashes = {hash_of_path(path)};
  do {
    path = parent_path(path);
    hashes.push_back(hash_of_path(path));
  } while (path != "/");
  return hashes;
}

ChangeWriter::ChangeWriter(NamedFile log, const ChangeRecord& first) : log_(std::move(log)) {
  ::flock(log_.fd.get(), LOCK_EX | LOCK_NB);
  for (const auto* const paths : {&first.directories(), &first.files()})
    for (const std::string& path : *paths) known_.push_back(hash_of_path(path));
  std::ranges::sort(known_);
  next_.set_host(own_host_name());
}

// On NFS the removal of a file that is open is reported by the name that it is given meanwhile, so
// the times of its directory have to tell.
void ChangeWriter::add_own(const std::string& path, Change::Kind kind) {
  add(path, kind);
  if (kind != Change::REMOVED || !is_silly_renamed(path)) return;
  unsigned& kinds = kinds_[hash_of_path(parent_path(path))];
  if ((kinds & kUnwatchedDirectory) == 0) next_.add_unwatched(parent_path(path));
  kinds |= kUnwatchedDirectory;
}

void ChangeWriter::add_own_directory(const std::string& path, const std::string& handle) {
  if (directories_.size() >= kMostPaths) return next_.set_lost(true);
  if (handle.empty() || !directories_.insert(hash_of_path(path + handle)).second) return;
  ChangedDirectory& directory = *next_.add_changed_directories();
  directory.set_path(path);
  directory.set_handle(handle);
}

void ChangeWriter::add_others(const std::string& path, const PathHashes& hashes) {
  if (is_known(hashes[0]) || is_within_own(hashes)) return add(path, Change::BY_OTHERS);
  const std::size_t directory = hashes[1];
  if (!is_known(directory)) return;
  unsigned& kinds = kinds_[directory];
  if ((kinds & kSharedDirectory) != 0 && unrelated_ >= kMostUnrelated) {
    has_left_out_ = true;
    return;
  }
  kinds |= kSharedDirectory;
  if (!kinds_.contains(hashes[0])) ++unrelated_;
  add(path, Change::BY_OTHERS);
}

void ChangeWriter::write(std::int64_t until_ns) {
  if (has_lost_) next_.clear_lost();
  const bool is_due =
      next_.ByteSizeLong() > 0 || (has_left_out_ && until_ns - written_ns_ > kSyncEveryNs);
  const bool is_last = next_.ended() || next_.continued();
  if (is_due) {
    next_.set_until_ns(written_ns_ = until_ns);
    has_failed_ = has_failed_ || !write_all(log_, as_bytes(record_text(next_)));
    has_lost_ = has_lost_ || next_.lost();
    has_left_out_ = false;
    next_.Clear();
  }
  if (!is_last) sync_if_due(until_ns);
}

void ChangeWriter::add(const std::string& path, Change::Kind kind) {
  if (kinds_.size() >= kMostPaths) return next_.set_lost(true);
  unsigned& kinds = kinds_[hash_of_path(path)];
  if ((kinds & (1U << kind)) != 0) return;
  kinds |= 1U << kind;
  Change& change = *next_.add_changes();
  change.set_path(path);
  change.set_kind(kind);
}

bool ChangeWriter::is_known(std::size_t hash) const {
  return std::ranges::binary_search(known_, hash);
}

bool ChangeWriter::is_within_own(const PathHashes& hashes) const {
  return std::ranges::any_of(hashes, [this](std::size_t hash) {
    const auto found = kinds_.find(hash);
    return found != kinds_.end() && (found->second & kOwnKinds) != 0;
  });
}

// In a thread: the kernel's queue of events would overflow while we wait for a busy disk.
void ChangeWriter::sync_if_due(std::int64_t now_ns) {
  if (written_ns_ <= synced_ns_ || now_ns - synced_ns_ < kSyncEveryNs) return;
  if (syncing_.valid() && syncing_.wait_for(std::chrono::seconds(0)) != std::future_status::ready)
    return;
  synced_ns_ = now_ns;
  syncing_ = std::async(std::launch::async, ::fdatasync, log_.fd.get());
}

}  // namespace drover::checkpoint
