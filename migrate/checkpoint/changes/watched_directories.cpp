#include "migrate/checkpoint/changes/watched_directories.h"

#include <sys/statfs.h>

#include <utility>

#include "common/file_systems.h"
#include "migrate/checkpoint/changes/file_handle.h"
#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {

bool is_shared_directory(const std::string& path) {
  struct statfs system {};
  return ::statfs(path.c_str(), &system) == 0 && file_systems::is_shared(system.f_type);
}

std::uint64_t directory_key(const std::string& path) {
  return stable_hash(is_shared_directory(path) ? path + handle_of(path) : path);
}

void WatchedDirectories::add(const std::string& path, std::uint64_t key) {
  if (all_.size() >= kMostKept) return;
  if (std::exchange(all_[stable_hash(path)], key) != key) found_.push_back(key);
}

void WatchedDirectories::add_named(const std::string& path, std::uint64_t key,
                                   std::int64_t since_ns) {
  if (all_.size() >= kMostKept) return;
  all_[stable_hash(path)] = key;
  if (since_ns == 0) return new_.push_back(key);
  RenamedWatch& watch = renamed_.emplace_back();
  watch.set_key(key);
  watch.set_since_ns(since_ns);
}

void WatchedDirectories::remove(const std::string& path) { all_.erase(stable_hash(path)); }

void WatchedDirectories::tell(const std::set<std::string>& partly_watched, Told& told,
                              ChangeRecord& next) const {
  const bool is_first = told.partly_watched.empty();
  for (const std::string& top : partly_watched)
    if (told.partly_watched.insert(top).second) next.add_partly_watched(top);
  if (told.partly_watched.empty() || told.directories >= kMostKept) return;
  if (is_first) {
    for (const auto& [hash, key] : all_) next.add_watched(key);
  } else {
    next.mutable_watched()->Add(new_.begin(), new_.end());
    next.mutable_watched_from_now()->Add(found_.begin(), found_.end());
    next.mutable_renamed_watches()->Add(renamed_.begin(), renamed_.end());
  }
  told.directories += is_first ? all_.size() : new_.size() + found_.size() + renamed_.size();
}

void WatchedDirectories::end_round() {
  new_.clear();
  found_.clear();
  renamed_.clear();
}

}  // namespace drover::checkpoint
