#include "migrate/checkpoint/changes/watched_directories.h"

#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {

void WatchedDirectories::add(const std::string& path, bool is_new) {
  const std::uint64_t hash = stable_hash(path);
  if (all_.size() >= kMostKept) return;
  if (all_.insert(hash).second || is_new) (is_new ? new_ : found_).push_back(hash);
}

void WatchedDirectories::remove(const std::string& path) { all_.erase(stable_hash(path)); }

void WatchedDirectories::tell(const std::set<std::string>& partly_watched, Told& told,
                              ChangeRecord& next) const {
  const bool is_first = told.partly_watched.empty();
  for (const std::string& top : partly_watched)
    if (told.partly_watched.insert(top).second) next.add_partly_watched(top);
  if (told.partly_watched.empty() || told.directories >= kMostKept) return;
  if (is_first) {
    next.mutable_watched()->Add(all_.begin(), all_.end());
  } else {
    next.mutable_watched()->Add(new_.begin(), new_.end());
    next.mutable_watched_from_now()->Add(found_.begin(), found_.end());
  }
  told.directories += is_first ? all_.size() : new_.size() + found_.size();
}

void WatchedDirectories::end_round() {
  new_.clear();
  found_.clear();
}

}  // namespace drover::checkpoint
