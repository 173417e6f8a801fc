// /proc/PID/status (proc_pid_status(5)): lines of "Name:" and values with blanks between them. The
// kernel escapes a newline in the program's name, so no line can be forged. Files such as io,
// fdinfo and meminfo have the same form.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "common/result.h"

namespace drover {

class ProcStatus {
 public:
  /// Of a process or a thread, below `root`.
  static Result<ProcStatus> read(pid_t pid, const std::string& root = "/proc");
  explicit ProcStatus(std::string text) : text_(std::move(text)) {}

  /// The values of the line `name` as they stand; nothing if there is no such line.
  std::optional<std::string_view> line(std::string_view name) const;
  /// Its value at `index`. A slash separates values, too (SigQ). Nothing if that is no number.
  std::optional<std::uint64_t> decimal(std::string_view name, std::size_t index = 0) const;
  std::optional<std::uint64_t> hexadecimal(std::string_view name) const;

  /// A process that is ending has given its memory up, and a kernel thread never had any.
  bool has_memory() const { return line("VmSize").has_value(); }

 private:
  std::optional<std::uint64_t> number(std::string_view name, std::size_t index, int base) const;

  std::string text_;
};

}  // namespace drover
