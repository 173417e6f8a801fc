#include "common/local/checkpoint_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <functional>
#include <string_view>

namespace drover {
namespace {

constexpr std::string_view kCheckpointPrefix = "checkpoint-";

}  // namespace

Status check_own_directory(const std::string& directory) {
  struct stat status {};
  if (::stat(directory.c_str(), &status) < 0) return errno_error(directory);
  if (!S_ISDIR(status.st_mode)) return Error{ENOTDIR, directory};
  if (status.st_uid != ::geteuid()) return denied(directory + ": belongs to another user");
  return {};
}

std::vector<std::uint64_t> checkpoint_numbers(const std::string& directory) {
  std::vector<std::uint64_t> numbers;
  std::error_code error;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end;
       at.increment(error)) {
    const std::string name = at->path().filename();
    if (!name.starts_with(kCheckpointPrefix)) continue;
    std::uint32_t number = 0;
    std::from_chars(name.data() + kCheckpointPrefix.size(), name.data() + name.size(), number);
    if (name.substr(kCheckpointPrefix.size()) == std::to_string(number)) numbers.push_back(number);
  }
  std::ranges::sort(numbers, std::greater());
  return numbers;
}

std::string checkpoint_path(const std::string& directory, std::uint64_t number) {
  return directory + "/" + std::string(kCheckpointPrefix) + std::to_string(number);
}

}  // namespace drover
