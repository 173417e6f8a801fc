#include "tools/mosctl/deploy/archive.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <filesystem>

#include "common/durable_file.h"
#include "migrate/migrated/programs/spawn.h"
#include "tools/shell_text.h"

namespace drover::mosctl {
namespace {

constexpr std::size_t kMostScriptBytes = 1 << 20;
constexpr std::size_t kMostPackedFileBytes = 1 << 30;

Result<std::string> pack_entry(const std::filesystem::path& path, const std::string& name) {
  const auto entry = [&](std::string_view kind, const std::string& bytes) {
    return fmt::format("{} {} {}\n", kind, bytes.size(), name) + bytes;
  };
  struct stat status {};
  if (::lstat(path.c_str(), &status) < 0) return errno_error(path.string());
  if (name.find('\n') != std::string::npos) return refusal("a file's name has a line break");
  if (S_ISDIR(status.st_mode)) return entry("directory", "");
  if (S_ISLNK(status.st_mode)) {
    std::error_code error;
    const std::string target = std::filesystem::read_symlink(path, error);
    if (error) return Error{error.value(), path};
    return entry("link", target);
  }
  DROVER_TRY(const std::string bytes, read_small_file(path, kMostPackedFileBytes));
  return entry((status.st_mode & S_IXUSR) != 0 ? "program" : "file", bytes);
}

Result<std::string> pack_directory(const std::string& directory) {
  const std::string failure = "this machine cannot pack " + directory;
  std::string packed;
  std::error_code error;
  for (std::filesystem::recursive_directory_iterator one(directory, error), end;
       !error && one != end; one.increment(error)) {
    const auto entry = pack_entry(one->path(), one->path().lexically_relative(directory));
    if (!entry) return entry.error().within(failure);
    packed += *entry;
  }
  if (error) return Error{error.value(), failure};
  return packed + "end\n";
}

}  // namespace

Result<Archive> Archive::installed() {
  DROVER_TRY(const std::string programs, own_program_directory());
  const std::string directory = parent_of(parent_of(programs));
  const auto steps = read_small_file(directory + "/steps.sh", kMostScriptBytes);
  if (!steps && steps.error().code == ENOENT)
    return refusal(
        "deploy: needs the self-contained archive on this node: build it with tools/package, and "
        "run its install");
  if (!steps) return steps.error();
  DROVER_TRY(const std::string version, read_small_file(directory + "/VERSION", kMostScriptBytes));
  return Archive{directory, last_line(version), *steps,
                 std::async(std::launch::deferred, pack_directory, directory)};
}

}  // namespace drover::mosctl
