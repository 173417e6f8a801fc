// The names of this node's users, as other nodes show them to their owners.
#pragma once

#include <pwd.h>

#include <array>
#include <map>
#include <string>

namespace drover {

/// Empty if the user has none. Each is looked up once, since a directory service may be slow. Only
/// the event loop's thread may call this.
inline const std::string& name_for_other_nodes(uid_t uid) {
  static std::map<uid_t, std::string> names;
  const auto [name, is_new] = names.try_emplace(uid);
  if (!is_new) return name->second;
  passwd entry{}, *found = nullptr;
  std::array<char, 16384> texts{};
  if (::getpwuid_r(uid, &entry, texts.data(), texts.size(), &found) == 0 && found != nullptr)
    name->second = entry.pw_name;
  return name->second;
}

}  // namespace drover
