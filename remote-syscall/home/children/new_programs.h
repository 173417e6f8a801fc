// Children of fork(2) that have just executed a program, held before its first instruction.
//
// A parent that is away returns from fork only after that exec, and from then on the kernel refuses
// it setpgid(2) of the child (EACCES). At home it would have come first. So the child waits while
// its parent may be about to make that call, and then makes it in the parent's place.
//
// A child may be set-user-ID by now: the group's number is all that it takes from the guest.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/process/tracing/traced_thread.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class NewPrograms {
 public:
  /// `child` is stopped at PTRACE_EVENT_EXEC. `parent` is the thread that has made it, and knows it
  /// as `inner_pid`.
  void add(pid_t child, std::int32_t inner_pid, pid_t parent);
  /// A thread makes a call: its child goes on, unless the call may lead up to a setpgid.
  void note_call(pid_t parent, const CallRequest& request);
  /// The result of a call that is a setpgid of one of them, which goes on then. Nothing for any
  /// other, which is P's to execute.
  std::optional<std::int64_t> execute(const CallRequest& request);
  /// Lets those go on whose parents are so slow that they would be too late at home as well.
  void look();
  void release_all();

 private:
  using Clock = std::chrono::steady_clock;
  struct Held {
    TracedThread thread;
    std::int32_t inner_pid = 0;
    pid_t parent = 0;
    Clock::time_point until;
  };

  std::vector<Held> held_;
};

}  // namespace drover
