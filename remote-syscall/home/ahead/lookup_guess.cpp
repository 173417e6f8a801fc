#include "remote-syscall/home/ahead/lookup_guess.h"

#include <string_view>

namespace drover {
namespace {

constexpr std::size_t kMostDirectoryPairs = 1024;
constexpr int kMostDirectoriesGuessed = 8;

/// With its last slash.
std::string_view directory_part(std::string_view path) {
  return path.substr(0, path.rfind('/') + 1);
}

std::string_view name_part(std::string_view path) { return path.substr(path.rfind('/') + 1); }

}  // namespace

void LookupGuess::note(const Lookup& lookup) {
  if (lookup.path.empty()) return;
  if (lookup.path == last_.path && lookup.kind != last_.kind) companions_[last_.kind] = lookup;
  last_ = lookup;
  if (lookup.kind != Lookup::kOpen && lookup.kind != Lookup::kStat) return;
  if (lookup.path != last_sought_ && name_part(lookup.path) == name_part(last_sought_) &&
      next_directories_.size() < kMostDirectoryPairs) {
    next_directories_[std::string(directory_part(last_sought_))] = directory_part(lookup.path);
  }
  last_sought_ = lookup.path;
}

std::vector<Lookup> LookupGuess::after(const Lookup& lookup) const {
  std::vector<Lookup> guesses;
  const auto companion = companions_.find(lookup.kind);
  Lookup same = lookup;
  for (int i = 0; i < kMostDirectoriesGuessed && same.is_valid(); ++i) {
    if (i > 0 && same == lookup) break;
    if (i > 0) guesses.push_back(same);
    if (companion != companions_.end()) guesses.emplace_back(companion->second).path = same.path;
    const auto next = next_directories_.find(directory_part(same.path));
    if (next == next_directories_.end()) break;
    same.path = next->second + std::string(name_part(same.path));
  }
  return guesses;
}

}  // namespace drover
