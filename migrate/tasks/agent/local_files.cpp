#include "migrate/tasks/agent/local_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/syscall.h>

#include <climits>
#include <memory>

namespace drover::tasks {

bool is_valid_path(std::string_view path) {
  if (path.size() >= PATH_MAX || path.find('\0') != std::string_view::npos) return false;
  const bool is_in_proc = path.starts_with("/proc/");
  for (int depth = 0; !path.empty(); ++depth) {
    const std::string_view name = path.substr(1, path.find('/', 1) - 1);
    if (path[0] != '/' || name.empty() || name == "." || name == "..") return false;
    if (is_in_proc && depth == 1 && (name.ends_with("self") || (name[0] >= '0' && name[0] <= '9')))
      return false;
    path.remove_prefix(name.size() + 1);
  }
  return true;
}

OwnedFd open_exactly(const std::string& path, int flags, mode_t mode) {
  open_how how{};
  how.flags = flags | O_CLOEXEC | ((flags & O_PATH) != 0 ? 0 : O_NONBLOCK | O_NOCTTY);
  how.mode = mode & ALLPERMS;
  how.resolve = RESOLVE_NO_SYMLINKS;
  const char* const name = path.empty() ? "/" : path.c_str();
  return OwnedFd(static_cast<int>(::syscall(SYS_openat2, AT_FDCWD, name, &how, sizeof how)));
}

std::string link_target(int directory, const char* name) {
  std::array<char, PATH_MAX> target;
  const ssize_t size = ::readlinkat(directory, name, target.data(), target.size());
  return {target.data(), static_cast<std::size_t>(std::max<ssize_t>(size, 0))};
}

std::string path_of_descriptor(int fd) {
  return link_target(AT_FDCWD, ("/proc/self/fd/" + std::to_string(fd)).c_str());
}

Result<std::string> read_part(const OwnedFd& file, std::uint64_t part, std::uint64_t file_size) {
  if (part > file_size / kPartBytes) return Error{ESTALE, "read"};
  std::string bytes(std::min(kPartBytes, file_size - part * kPartBytes), '\0');
  const ssize_t size = ::pread(file.get(), bytes.data(), bytes.size(), part * kPartBytes);
  if (size < 0) return errno_error("read");
  bytes.resize(size);
  return bytes;
}

Result<std::vector<wire::Entry>> list_directory(const std::string& path) {
  constexpr std::size_t kMostBytes = 1 << 20;
  OwnedFd opened = open_exactly(path, O_RDONLY | O_DIRECTORY);
  if (!opened) return errno_error(path);
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(::fdopendir(opened.get()), ::closedir);
  if (!directory) return errno_error(path);
  opened.release();
  std::vector<wire::Entry> entries;
  std::size_t bytes = 0;
  for (errno = 0; const dirent* found = ::readdir(directory.get()); errno = 0) {
    wire::Entry& entry = entries.emplace_back();
    entry.set_name(found->d_name);
    entry.set_inode(found->d_ino);
    entry.set_type(found->d_type);
    bytes += entry.name().size();
    if (entries.size() > kMostListedNames || bytes > kMostBytes) return Error{EFBIG, path};
  }
  if (errno != 0) return errno_error(path);
  return entries;
}

}  // namespace drover::tasks
