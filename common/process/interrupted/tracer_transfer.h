// The rest of a transfer that our stop has cut short (short_transfer.h), made by the tracer itself.
// It is for a thread whose seccomp filter may forbid the calls that would continue it.
#pragma once

#include "common/owned_fd.h"
#include "common/process/memory/foreign_memory.h"
#include "common/process/tracing/traced_thread.h"

namespace drover {

/// Whether a stop could now cut a write short that its tracer may not finish, by
/// proc_pid_syscall(5).
bool is_blocked_in_device_write(pid_t pid, pid_t tid);

class TracerTransfer {
 public:
  /// Nothing unless the stopped thread has such a transfer on a pipe, stream socket or terminal:
  /// another device might grant the tracer more than the thread. Nor if the program's own stop or
  /// signal has ended it. `thread` and `memory` outlive this.
  static std::optional<TracerTransfer> of(const TracedThread& thread, const Stop& stop,
                                          const ForeignMemory& memory);

  /// Returns when the call would have: all is transferred, or there is an error, a timeout or a
  /// signal. The thread stays stopped. Its result grows with each piece, in case the tracer dies.
  Status finish();

 private:
  TracerTransfer(const TracedThread& thread, const ForeignMemory& memory, OwnedFd file)
      : thread_(&thread), memory_(&memory), file_(std::move(file)) {}

  bool receives() const;
  Result<bool> await_file() const;
  /// As read(2) or write(2).
  ssize_t transfer(ForeignRange buffer) const;

  const TracedThread* thread_;
  const ForeignMemory* memory_;
  OwnedFd file_;
  bool is_socket_ = false;
  Registers registers_{};
};

}  // namespace drover
