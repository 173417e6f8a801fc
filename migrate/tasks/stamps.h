// The values of facts: digests of what a task can know about a file. They detect chance, not
// forgery, since a node that runs a user's task can act as that user anyway.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <string_view>
#include <utility>

#include "migrate/tasks/task.h"

namespace drover::tasks {

std::uint64_t checksum(std::string_view bytes);
/// Which file it is, and who may use it.
std::uint64_t identity_stamp(const struct stat& status);
/// What changes with a write, but not with a name or mode.
std::uint64_t content_stamp(const struct stat& status);
/// All but the time of access and the blocks. `target`: of a symbolic link.
std::uint64_t status_stamp(const struct stat& status, std::string_view target = {});
/// That of a directory is the sum over its entries. `type`: as in struct dirent.
std::uint64_t listing_stamp(std::string_view name, std::uint32_t type);

/// For Answer::names. Two names may have the same.
inline std::uint32_t name_hash(std::string_view name) {
  return static_cast<std::uint32_t>(checksum(name));
}

/// Whether a fact about a name is true of what is there: null if nothing is. `target`: of a
/// symbolic link. `user`: the task's.
bool holds_for(const wire::Fact& fact, const struct stat* status, std::string_view target,
               uid_t user);

/// Whether `path` is `directory` or lies in it.
inline bool is_within(std::string_view path, std::string_view directory) {
  return path.starts_with(directory) &&
         (path.size() == directory.size() || path[directory.size()] == '/');
}
/// Such files change all the time, and no fact is kept about them.
inline bool is_kernel_path(std::string_view path) {
  return is_within(path, "/proc") || is_within(path, "/sys");
}
/// Or a library, as far as its mode and name tell.
inline bool may_be_program(std::string_view path, const struct stat& status) {
  return (status.st_mode & S_IXUSR) != 0 || path.ends_with(".so") ||
         path.find(".so.") != std::string_view::npos;
}
/// Such files are read by task after task. Data is as a rule read once.
inline bool is_software(std::string_view path, const struct stat& status) {
  return is_within(path, "/usr") || may_be_program(path, status);
}
/// The entries of a map or set whose keys begin with `prefix`, which ends with a slash or a zero.
template <class Sorted>
auto with_prefix(Sorted& sorted, const std::string& prefix) {
  std::string behind = prefix;
  ++behind.back();
  return std::pair(sorted.lower_bound(prefix), sorted.lower_bound(behind));
}
template <class Sorted>
void erase_with_prefix(Sorted& sorted, const std::string& prefix) {
  const auto entries = with_prefix(sorted, prefix);
  sorted.erase(entries.first, entries.second);
}
inline std::uint64_t parts_in(const struct stat& status) {
  return (static_cast<std::uint64_t>(status.st_size) + kPartBytes - 1) / kPartBytes;
}
inline std::string_view name_of(std::string_view path) { return path.substr(path.rfind('/') + 1); }
inline std::string_view directory_of(std::string_view path) {
  return path.substr(0, path.rfind('/'));
}

}  // namespace drover::tasks
