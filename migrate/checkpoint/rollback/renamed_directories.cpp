#include "migrate/checkpoint/rollback/renamed_directories.h"

#include <unistd.h>

#include <map>

#include "migrate/checkpoint/changes/file_handle.h"
#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {
namespace {

/// Whether the job has made, renamed or removed it or a directory above. The plan deals with those.
bool is_named_by_job(std::string path, const Changes& changes) {
  for (; path != "/"; path = parent_path(path))
    if (const auto logged = changes.paths.find(path);
        logged != changes.paths.end() && logged->second.is_renamed())
      return true;
  return false;
}

/// Where they are if the highest directory that is missing has been renamed within its parent.
std::set<std::string> places_beside(const std::set<std::string>& old_names) {
  std::map<std::string, std::set<std::string>> tails;  // by that parent
  for (const std::string& path : old_names) {
    std::string top = path;
    while (top != "/" && ::access(parent_path(top).c_str(), F_OK) != 0) top = parent_path(top);
    tails[parent_path(top)].insert(path.substr(top.size()));
  }
  std::set<std::string> places;
  for (const auto& [parent, below] : tails)
    for (const std::string& top : list_directory(parent).value_or(std::vector<std::string>()))
      if (::access((top + "/").c_str(), F_OK) == 0)
        for (const std::string& tail : below)
          if (::access((top + tail).c_str(), F_OK) == 0) places.insert(top + tail);
  return places;
}

}  // namespace

RenamedDirectories find_renamed_directories(const Manifest& manifest, const Changes& changes,
                                            const RollbackPlan& plan) {
  RenamedDirectories renamed;
  std::set<std::string> old_names;
  for (const auto& [path, handle] : changes.changed_directories) {
    if (!path.empty() && (is_named_by_job(path, changes) || handle_of(path) == handle)) continue;
    renamed.missing.insert(handle);
    if (!path.empty()) old_names.insert(path);
  }
  if (renamed.missing.empty()) return renamed;
  for (const RollbackStep& step : plan.steps)
    if (step.action == RollbackStep::Action::kRemove) renamed.missing.erase(handle_of(step.path));
  // A directory of the checkpoint's that has been renamed for good counts as removed.
  std::set<std::string> places;
  for (const JobFile& file : manifest.files()) {
    if (file.kind() != JobFile::DIRECTORY) continue;
    places.insert(file.path());
    old_names.erase(file.path());
  }
  places.merge(places_beside(old_names));
  for (const std::string& path : places)
    if (renamed.missing.erase(handle_of(path)) > 0 && !is_named_by_job(path, changes))
      renamed.obstacles.push_back(renamed_obstacle(path));
  return renamed;
}

std::string renamed_obstacle(const std::string& path) {
  return path + " was changed by the job under another name";
}

}  // namespace drover::checkpoint
