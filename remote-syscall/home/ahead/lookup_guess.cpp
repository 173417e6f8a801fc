#include "remote-syscall/home/ahead/lookup_guess.h"

#include <algorithm>
#include <string_view>
#include <utility>

namespace drover {
namespace {

constexpr std::size_t kMostRecentLookups = 1024;
/// Searches end at different places of their path.
constexpr std::size_t kMostModels = 3;
/// Between two about a name. realpath(3) asks about each directory on the way.
constexpr std::size_t kMostOtherLookups = 12;
constexpr std::size_t kLongestSearch = 128;

/// The length of the directories that both begin with.
std::size_t common_directories(std::string_view a, std::string_view b) {
  const auto same = static_cast<std::size_t>(std::ranges::mismatch(a, b).in1 - a.begin());
  return a.substr(0, same).rfind('/') + 1;
}

/// From the first dot in its last name, unless that begins with it.
std::string_view extension_of(std::string_view path) {
  return path.substr(std::min(path.find('.', path.rfind('/') + 2), path.size()));
}

/// Replaces whole names, which may be followed by an extension. False if there are none.
bool replace_names(std::string& path, std::string_view old, std::string_view with) {
  const std::size_t at = path.rfind(old), end = at + old.size();
  if (old.empty() || at == std::string::npos || (at > 0 && path[at - 1] != '/') ||
      (end < path.size() && path[end] != '/' && path[end] != '.'))
    return false;
  path.replace(at, old.size(), with);
  return true;
}

}  // namespace

void LookupGuess::note(const Lookup& lookup) {
  if (recent_.size() == kMostRecentLookups) recent_.pop_front();
  recent_.push_back(lookup);
}

std::vector<Lookup> LookupGuess::after(const Lookup& lookup) const {
  std::vector<Lookup> guesses;
  for (const std::size_t model : most_similar(lookup)) imitate(model, lookup, guesses);
  return guesses;
}

/// The newest of those that ask the same, as near to it as possible.
std::vector<std::size_t> LookupGuess::most_similar(const Lookup& lookup) const {
  std::vector<std::size_t> models;
  std::pair<std::size_t, bool> best{};
  const std::string_view extension = extension_of(lookup.path);
  for (std::size_t i = recent_.size(); i-- > 0;) {
    const Lookup& other = recent_[i];
    if (other.kind != lookup.kind || other.flags != lookup.flags ||
        !other.path.ends_with(extension))
      continue;
    const std::size_t common = common_directories(other.path, lookup.path);
    if (common < best.first || extension_of(other.path) != extension) continue;
    const std::pair nearness(common, other.path.find('/', common) == std::string::npos);
    if (nearness > best) models.clear();
    best = std::max(best, nearness);
    if (nearness == best && models.size() < kMostModels) models.push_back(i);
  }
  return models;
}

void LookupGuess::imitate(std::size_t model, const Lookup& lookup,
                          std::vector<Lookup>& guesses) const {
  const std::size_t common = common_directories(recent_[model].path, lookup.path);
  const auto own_part = [common](std::string_view path) {
    return path.substr(common, path.size() - common - extension_of(path).size());
  };
  const auto add = [&](const Lookup& guess) {
    if (guess != lookup && std::ranges::find(guesses, guess) == guesses.end())
      guesses.push_back(guess);
  };
  const std::size_t end = std::min(recent_.size(), model + kLongestSearch);
  for (std::size_t next = model + 1, added = next; next < end && next <= added + kMostOtherLookups;
       ++next) {
    Lookup guess = recent_[next];
    if (!replace_names(guess.path, own_part(recent_[model].path), own_part(lookup.path))) continue;
    for (; added < next; ++added)
      if (recent_[added].kind != Lookup::kOpen) add(recent_[added]);
    add(guess);
    ++added;
  }
}

}  // namespace drover
