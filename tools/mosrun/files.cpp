#include "tools/mosrun/files.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstdlib>
#include <filesystem>
#include <sstream>

namespace drover::mosrun {

Result<OwnedFd> scratch_file() {
  const char* named = std::getenv("TMPDIR");
  const std::string directory = named != nullptr && *named != '\0' ? named : "/tmp";
  std::string path = directory + "/mosrun.XXXXXX";
  OwnedFd file(::mkostemp(path.data(), O_CLOEXEC | O_APPEND));
  if (!file) return errno_error("temporary file in " + directory);
  ::unlink(path.c_str());
  return file;
}

Extent extent_of(const OwnedFd& file) {
  struct stat status {};
  return {0, ::fstat(file.get(), &status) == 0 ? status.st_size : 0};
}

Status write_whole(int fd, std::string_view text, const std::string& name) {
  while (!text.empty()) {
    const ssize_t written = ::write(fd, text.data(), text.size());
    if (written >= 0) {
      text.remove_prefix(static_cast<std::size_t>(written));
    } else if (errno == EAGAIN) {
      pollfd room{fd, POLLOUT, 0};
      ::poll(&room, 1, -1);
    } else if (errno != EINTR) {
      return errno_error(name);
    }
  }
  return {};
}

Status copy_extent(const OwnedFd& from, Extent extent, int to, const std::string& name,
                   const AwaitRoom& await_room) {
  static std::array<char, 65536> buffer;
  // A pipe that polls as writable has room for so much (pipe(7)).
  const std::size_t most = await_room ? PIPE_BUF : buffer.size();
  while (extent.size > 0) {
    const auto wanted = std::min(most, static_cast<std::size_t>(extent.size));
    const ssize_t got = ::pread(from.get(), buffer.data(), wanted, extent.offset);
    if (got < 0) return errno_error(name);
    if (got == 0) break;
    if (await_room) DROVER_CHECK(await_room(to));
    DROVER_CHECK(write_whole(to, {buffer.data(), static_cast<std::size_t>(got)}, name));
    extent = {extent.offset + got, extent.size - got};
  }
  return {};
}

void close_all_but(std::vector<int> kept) {
  std::ranges::sort(kept);
  unsigned next = STDERR_FILENO + 1;
  for (const int fd : kept) {
    if (fd < static_cast<int>(next)) continue;
    if (fd > static_cast<int>(next)) ::close_range(next, static_cast<unsigned>(fd) - 1, 0);
    next = static_cast<unsigned>(fd) + 1;
  }
  ::close_range(next, ~0U, 0);
}

std::string own_program() {
  std::error_code ignored;
  return std::filesystem::read_symlink("/proc/self/exe", ignored);
}

std::string find_program(const std::string& name) {
  if (name.find('/') != std::string::npos) return ::access(name.c_str(), X_OK) == 0 ? name : "";
  const char* path = std::getenv("PATH");
  std::istringstream directories(path != nullptr ? path : "/usr/bin:/bin");
  for (std::string file; std::getline(directories, file, ':');)
    if (::access(file.append("/").append(name).c_str(), X_OK) == 0) return file;
  return "";
}

}  // namespace drover::mosrun
