// The files and directories of /proc, /sys and control groups.
#pragma once

#include <dirent.h>
#include <fcntl.h>

#include <array>
#include <memory>

#include "common/owned_fd.h"
#include "common/text.h"

namespace drover {

/// The whole of an already open proc file, from its start. For a running process maps is only
/// consistent in itself, line by line: stop the process first.
inline Result<std::string> read_proc_file(const OwnedFd& file) {
  // Proc files have no size; the kernel gives at most what its own buffer holds at a time.
  std::array<char, 16 << 10> piece;
  std::string text;
  while (true) {
    const ssize_t n =
        pread(file.get(), piece.data(), piece.size(), static_cast<off_t>(text.size()));
    if (n == 0) return text;
    if (n < 0 && errno != EINTR) return errno_error("read proc file");
    if (n > 0) text.append(piece.data(), static_cast<std::size_t>(n));
  }
}

/// The whole of a proc file named relative to an open directory such as /proc/PID, if that is
/// valid.
inline Result<std::string> read_proc_file(const OwnedFd& directory, const std::string& name) {
  const OwnedFd file(
      openat(directory ? directory.get() : AT_FDCWD, name.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return errno_error("open " + name);
  auto text = read_proc_file(file);
  if (!text) return Error{text.error().code, "read " + name};
  return text;
}

inline Result<std::string> read_proc_file(const std::string& path) {
  return read_proc_file(OwnedFd(), path);
}

/// Empty if it cannot be read.
inline std::string read_kernel_text(const std::string& path) {
  auto text = read_proc_file(path);
  return text ? *std::move(text) : "";
}

/// Its first word. Nothing if it cannot be read, or that is no number, such as "max".
inline std::optional<std::uint64_t> read_kernel_number(const std::string& path) {
  const auto words = split_words(read_kernel_text(path));
  return words.empty() ? std::nullopt : parse_number(words.front());
}

/// Those in a list such as cgroup.procs. One of another pid namespace is 0.
inline std::vector<pid_t> read_kernel_pids(const std::string& path) {
  std::vector<pid_t> pids;
  for (const std::string& word : split_words(read_kernel_text(path)))
    if (const auto pid = parse_number<pid_t>(word)) pids.push_back(*pid);
  return pids;
}

/// In one write, which the kernel takes as a whole.
inline Status write_kernel_file(const std::string& path, std::string_view text) {
  const OwnedFd file(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
  if (!file || ::write(file.get(), text.data(), text.size()) < 0) return errno_error(path);
  return {};
}

/// The names in a directory that are numbers: processes, threads or descriptors.
inline Result<std::vector<int>> numbered_entries(const std::string& path) {
  const std::unique_ptr<DIR, int (*)(DIR*)> directory(::opendir(path.c_str()), ::closedir);
  if (!directory) return errno_error(path);
  std::vector<int> numbers;
  for (errno = 0; const dirent* entry = ::readdir(directory.get()); errno = 0)
    if (const auto number = parse_number<int>(entry->d_name)) numbers.push_back(*number);
  if (errno != 0) return errno_error(path);
  return numbers;
}

}  // namespace drover
