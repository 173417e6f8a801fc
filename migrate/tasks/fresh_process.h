// A process in a ptrace stop before the first instruction of its program. It has one thread, no
// signal handler and no interrupted call, so calls are injected without the care of
// common/process/injection. It is never reaped here: its parent learns of its death only once the
// tracer has waited for it, or has exited (ptrace(2), "Death under ptrace").
#pragma once

#include <sys/types.h>

#include <array>
#include <cstdint>
#include <utility>
#include <vector>

#include "common/process/tracing/traced_thread.h"

namespace drover::tasks {

class FreshProcess {
 public:
  using Arguments = std::array<std::uint64_t, 4>;

  /// The calling thread traces it, with PTRACE_O_TRACESYSGOOD.
  explicit FreshProcess(pid_t pid) : pid_(pid) {}
  pid_t pid() const { return pid_; }
  TracedThread thread() const { return TracedThread::born_traced(pid_); }

  /// Waits until it has stopped. Gives the signal, with a PTRACE_EVENT in the next byte.
  Result<int> await_stop() const;
  /// Lets it run to the next entry to a call, or exit from one.
  Status run_to_call_stop();
  /// Gives the call's result, or a negative errno. Code and registers are as before afterwards.
  Result<long> call(long number, const Arguments& arguments = {});
  /// Makes this call the first thing that it does when it is released.
  Status aim_at_call(long number, const Arguments& arguments) const;

  /// Those that have been kept from it while it ran, since this was last asked.
  std::vector<int> take_signals() { return std::exchange(signals_, {}); }
  /// Those that wait for it, blocked or not.
  Result<std::vector<int>> pending_signals() const;

  /// Its value of that type in the auxiliary vector (getauxval(3)); 0 if there is none.
  std::uint64_t auxiliary_value(const std::string& proc, std::uint64_t type) const;

 private:
  pid_t pid_;
  std::vector<int> signals_;
};

}  // namespace drover::tasks
