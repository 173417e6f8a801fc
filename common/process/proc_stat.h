// /proc/PID/stat (proc_pid_stat(5)).
#pragma once

#include "common/kernel_file.h"

namespace drover {

class ProcStat {
 public:
  /// By their numbers in the manual.
  enum Field {
    kParent = 4,
    kTerminal = 7,
    kFlags = 9,
    kMinorFaults,
    kUserTicks = 14,
    kSystemTicks,
    kChildrenUserTicks,
    kChildrenSystemTicks,
    kThreads = 20,
    kStartTicks = 22,
    kResidentPages = 24,
    kStartCode = 26,
    kEndCode,
    kStartStack,
    kWchan = 35,
    kStartData = 45,
    kEndData,
    kStartBrk,
    kArgStart,
    kArgEnd,
    kEnvStart,
    kEnvEnd,
    kExitCode
  };

  /// Of a process, or of a thread if `root` is /proc/PID/task.
  static Result<ProcStat> read(pid_t pid, const std::string& root = "/proc") {
    DROVER_TRY(const std::string text, read_proc_file(root + "/" + std::to_string(pid) + "/stat"));
    return parse(text);
  }

  static Result<ProcStat> parse(std::string_view text) {
    // The command is in parentheses and may hold some itself: it ends at the last one.
    const std::size_t open = text.find('(');
    const std::size_t close = text.rfind(')');
    if (close == std::string_view::npos || close < open) return unexpected_state(kMalformed);
    ProcStat stat;
    stat.command_ = text.substr(open + 1, close - open - 1);
    text.remove_prefix(close + 1);
    std::size_t field = kState;
    for (; field <= kExitCode && text.size() > 1; ++field) {
      const std::string_view word = text.substr(1, text.find_first_of(" \n", 1) - 1);
      if (field == kState) stat.state_ = text[1];
      stat.numbers_[field] = parse_number(word).value_or(0);
      text.remove_prefix(1 + word.size());
    }
    if (field <= kStartTicks) return unexpected_state(kMalformed);
    return stat;
  }

  const std::string& command() const { return command_; }
  char state() const { return state_; }
  /// Those from kStartCode on mean nothing to a reader who may not trace the process.
  std::uint64_t operator[](Field field) const { return numbers_[field]; }
  std::uint64_t nanoseconds(Field ticks) const {
    return numbers_[ticks] * static_cast<std::uint64_t>(1'000'000'000 / ::sysconf(_SC_CLK_TCK));
  }

 private:
  static constexpr std::size_t kState = 3;
  static constexpr char kMalformed[] = "/proc/PID/stat: malformed";

  std::string command_;
  char state_ = '?';
  std::array<std::uint64_t, kExitCode + 1> numbers_{};
};

}  // namespace drover
