#include "migrate/checkpoint/files/paths.h"

#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <filesystem>

namespace drover::checkpoint {

std::string parent_path(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  return slash == 0 || slash == std::string::npos ? "/" : path.substr(0, slash);
}

std::string base_name(const std::string& path) { return path.substr(path.rfind('/') + 1); }

std::string child_path(const std::string& directory, std::string_view name) {
  return (directory == "/" ? directory : directory + "/") + std::string(name);
}

bool is_within(std::string_view path, std::string_view directory) {
  return path.starts_with(directory) &&
         (path.size() == directory.size() || directory == "/" || path[directory.size()] == '/');
}

bool is_temporary(std::string_view path) {
  constexpr std::array kPlaces = {"/tmp", "/var/tmp", "/dev/shm", "/run/user", "/run/lock"};
  return std::ranges::any_of(kPlaces, [&](const char* place) { return is_within(path, place); });
}

bool is_silly_renamed(const std::string& path) {
  constexpr std::string_view kPrefix = ".nfs";
  constexpr std::size_t kDigits = 24;
  const std::string name = base_name(path);
  return name.starts_with(kPrefix) && name.size() == kPrefix.size() + kDigits &&
         name.find_first_not_of("0123456789abcdef", kPrefix.size()) == std::string::npos;
}

std::uint64_t stable_hash(std::string_view path) {
  constexpr std::uint64_t kOffsetBasis = 0xcbf29ce484222325, kPrime = 0x100000001b3;
  std::uint64_t hash = kOffsetBasis;
  for (const char letter : path) hash = (hash ^ static_cast<unsigned char>(letter)) * kPrime;
  return hash;
}

std::string link_target(const std::string& link) {
  std::error_code ignored;
  return std::filesystem::read_symlink(link, ignored);
}

std::optional<std::vector<std::string>> list_directory(const std::string& directory,
                                                       std::size_t most) {
  std::vector<std::string> paths;
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end;
       at.increment(error)) {
    if (paths.size() == most) return std::nullopt;
    paths.push_back(at->path());
  }
  if (error) return std::nullopt;
  return paths;
}

bool is_same_inode(const std::string& one, const std::string& other) {
  struct stat first {};
  struct stat second {};
  return ::stat(one.c_str(), &first) == 0 && ::stat(other.c_str(), &second) == 0 &&
         first.st_dev == second.st_dev && first.st_ino == second.st_ino;
}

}  // namespace drover::checkpoint
