// Passes a process that is stopped at its exec from one tracing thread to another. ptrace(2) has no
// request for that, and a stop by SIGSTOP would show to its parent. So in between it runs a few
// instructions of ours, which name its next tracer to Yama and sleep. If nobody comes, because
// taskd has died, they execute its program anew.
#pragma once

#include <array>
#include <chrono>

#include "common/process/tracing/traced_thread.h"

namespace drover::tasks {

class ParkedExec {
 public:
  static constexpr std::chrono::milliseconds kSleep{2000};

  /// Detaches from a process in its stop for PTRACE_EVENT_EXEC. `tracer` and its descendants may
  /// trace it from then on. After an error the process is as before, unless it has been killed.
  static Result<ParkedExec> park(TracedThread process, pid_t tracer);

  /// By the other thread, which then has to wait for its stop.
  bool seize() const;
  /// At that stop: puts it back before its first instruction, unless it has gone on by itself.
  void restore() const;
  pid_t pid() const { return process_.tid(); }

 private:
  using Code = std::array<long, 12>;

  ForeignAddress page() const;
  Result<Code> read_code() const;
  Status write_code(const Code& code) const;

  TracedThread process_;
  Registers registers_{};
  Code original_{}, ours_{};
};

}  // namespace drover::tasks
