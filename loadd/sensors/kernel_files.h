// The files in which the kernel tells about itself, and the numbers in them.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/owned_fd.h"

namespace drover {

/// The files of /proc and /sys, below a root that tests choose. Each kernel has other ones: a file
/// that is not there, or that we may not read, is empty.
class KernelFiles {
 public:
  explicit KernelFiles(std::string root);

  /// Whether these are the running kernel's, so that it may be asked for more than files say.
  bool real() const { return real_; }
  const std::string& root() const { return root_; }
  /// The whole of a file, or its first `most` bytes. Paths begin with a slash.
  std::string read(const std::string& path, std::size_t most = 1 << 20) const;
  /// The same of a file of one record of less than 4 KiB: the kernel gives it at once.
  std::string read_short(const std::string& path) const;
  bool exists(const std::string& path) const;
  /// Whether there is surely but one directory in this one: a cheap question.
  bool has_one_directory(const std::string& path) const;
  /// What a symbolic link says.
  std::string link(const std::string& path) const;
  /// The names of the directories in one.
  std::vector<std::string> directories(const std::string& path) const;
  /// The directories in one whose names are numbers: processes in /proc, threads in /proc/PID/task.
  void numbers(const std::string& path, std::vector<std::int32_t>& found) const;

 private:
  std::string root_;
  bool real_;
  OwnedFd folder_;
};

/// The number at the start of `text`, after blanks; nothing if there is none or it is too large.
template <class Number = std::uint64_t>
std::optional<Number> number_in(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t"), text.size()));
  Number number{};
  const auto [end, code] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (code != std::errc()) return std::nullopt;
  return number;
}

/// The rest of the line that begins with `key`, or of where it follows a blank; empty: none does.
std::string_view after(std::string_view text, std::string_view key);

/// The numbers of a line until something else comes.
std::vector<std::uint64_t> numbers_in(std::string_view line);

/// A counter of the kernel's, which counts since an unknown beginning: only its growth says
/// something.
class Growth {
 public:
  /// By how much it has grown since the last time; 0 the first time, and when it has gone back.
  std::uint64_t of(std::optional<std::uint64_t> now) {
    const auto before = std::exchange(last_, now);
    return now && before && *now > *before ? *now - *before : 0;
  }

 private:
  std::optional<std::uint64_t> last_;
};

}  // namespace drover
