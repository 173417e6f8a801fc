#include "migrate/checkpoint/store/closed_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <deque>

#include "common/local/checkpoint_directory.h"
#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {
namespace {

/// Null if it is not there.
FileUse* add_closed_file(Survey& survey, const std::string& path) {
  if (const auto known = survey.files.find(path); known != survey.files.end())
    return &known->second;
  struct stat status {};
  if (::lstat(path.c_str(), &status) < 0 || is_checkpoint_entry(path)) return nullptr;
  return &(survey.files[path] = {.kind = kind_of_mode(status.st_mode), .closed = true});
}

struct Listing {
  std::string directory;
  bool descends = false;
};

/// Level by level, so that the limit cuts off what is farthest away. In a sticky directory, as
/// /tmp, files have nothing to do with their neighbours.
void add_listings(Survey& survey, std::deque<Listing> next) {
  for (std::size_t left = kMostNeighbours; !next.empty(); next.pop_front()) {
    const auto& [directory, descends] = next.front();
    FileUse* const use = add_closed_file(survey, directory);
    struct stat status {};
    if (use == nullptr || use->kind != JobFile::DIRECTORY || use->listed ||
        ::access(directory.c_str(), W_OK) < 0 || is_of_kernel(directory) ||
        ::stat(directory.c_str(), &status) < 0)
      continue;
    const auto entries = list_directory(directory, left);
    if (!entries) continue;
    left -= entries->size();
    use->listed = true;
    for (const std::string& path : *entries) {
      FileUse* const entry = add_closed_file(survey, path);
      if (entry == nullptr || (status.st_mode & S_ISVTX) != 0 || directory == "/") continue;
      entry->is_near = !base_name(path).starts_with('.');
      if (descends && entry->is_near && entry->kind == JobFile::DIRECTORY)
        next.push_back({path, true});
    }
  }
}

}  // namespace

void add_closed_files(Survey& survey, const Manifest& earlier, const Changes& changes) {
  std::vector<std::string> tops;
  std::set<std::string> used;  // directories
  for (auto& [path, use] : survey.files) {
    if (use.kind == JobFile::DIRECTORY) tops.push_back(path);
    if (use.written) used.insert(parent_path(path));
    use.own = use.written;
  }
  const auto add_own = [&](const std::string& path, bool was_perhaps_mapped) {
    if (survey.files.size() >= kMostOwnFiles) return;
    used.insert(parent_path(path));
    FileUse* const use = add_closed_file(survey, path);
    if (use == nullptr) return;
    use->own = true;
    use->was_perhaps_mapped = use->was_perhaps_mapped || was_perhaps_mapped;
    if (use->kind == JobFile::DIRECTORY) used.insert(path);
  };
  for (const auto& [path, known] : changes.paths)
    if (known.by_job) add_own(path, !known.written && !known.is_renamed());
  for (const JobFile& file : earlier.files())
    if (file.own()) add_own(file.path(), false);
  std::deque<Listing> listings;
  for (const std::string& top : tops) listings.push_back({top, true});
  for (const std::string& directory : used) {
    const auto is_below = [&](const std::string& top) { return is_within(directory, top); };
    const auto known = survey.files.find(directory);
    const bool is_own = known != survey.files.end() && known->second.own;
    listings.push_back({directory, is_own || std::ranges::any_of(tops, is_below)});
  }
  add_listings(survey, std::move(listings));
}

bool is_checkpoint_entry(const std::string& path) {
  const std::string name = base_name(path);
  const auto has_lock = [](const std::string& directory) {
    return ::access((directory + kCheckpointLock).c_str(), F_OK) == 0;
  };
  const bool is_ours = name.starts_with("checkpoint-") || name.starts_with("checkpoint.") ||
                       (name.starts_with("line-") && has_lock(path));
  return is_ours && has_lock(parent_path(path));
}

}  // namespace drover::checkpoint
