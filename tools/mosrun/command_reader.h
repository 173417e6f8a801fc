// The commands of a file or a pipe, one at a time, in memory that does not grow with their number.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <functional>
#include <optional>
#include <string>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover::mosrun {

struct FileCommand {
  std::size_t line = 0;  ///< its number, from 1
  std::string text;
};

/// One command a line, for /bin/sh; empty lines and those that begin with # are none. Lines end
/// with LF or CR LF; with CR if there is no LF. A byte order mark is skipped.
class CommandReader {
 public:
  /// One argument may have 128 KiB (execve(2)), and the line is given to the shell as one.
  static constexpr std::size_t kLongestLine = 131'000;
  /// Of a regular file. A pipe has no limit.
  static constexpr off_t kLargestFile = 1'000'000'000;

  /// "-" is standard input. A regular file is checked as a whole, with `visit` called for each of
  /// its commands, and then read from a copy: it may be edited while they run.
  static Result<CommandReader> open(const std::string& path,
                                    const std::function<Status(const FileCommand&)>& visit);
  bool checked() const { return checked_; }

  /// The next command of what has been read; nothing if `read_more` is needed first, or `at_end`.
  /// An error for a line that is too long or has a NUL byte.
  Result<std::optional<FileCommand>> next();
  /// Reads once: it does not wait if `fd` is readable.
  Status read_more();
  bool at_end() const { return ended_ && taken_ == buffer_.size(); }
  int fd() const { return file_.get(); }

 private:
  CommandReader(OwnedFd file, std::string name) : file_(std::move(file)), name_(std::move(name)) {}
  Status check(const std::function<Status(const FileCommand&)>& visit);
  Result<std::optional<std::string>> next_line();

  OwnedFd file_;
  std::string name_;
  std::string buffer_;
  std::size_t taken_ = 0;  // of the buffer
  std::size_t line_ = 0;
  char line_end_ = 0;  // 0: not known yet
  bool ended_ = false;
  bool checked_ = false;
};

}  // namespace drover::mosrun
