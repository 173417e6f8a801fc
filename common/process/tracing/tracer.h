// The end of tracing, which a program that goes on with its call is not to notice.
#pragma once

#include <functional>
#include <optional>

#include "common/process/memory/foreign_memory.h"
#include "common/process/tracing/traced_thread.h"

namespace drover {

/// Runs `work` in a thread of its own, with the signal mask of the caller. Whatever that has traced
/// is free when this returns: at the end of a tracer the kernel detaches from a tracee that runs
/// without waking it (exit_ptrace, kernel/ptrace.c), which PTRACE_DETACH cannot do.
void run_as_tracer(const std::function<void()>& work);

/// Whether the process has handlers other than for faults and for the C library's own signals. If
/// not, it cannot notice how, and in which order, its threads are woken.
bool handles_outside_signals(pid_t pid);

/// Lets a stopped thread go for good, but not one in a group stop. PTRACE_DETACH wakes it: a signal
/// that comes at that moment ends its call, also if what that waits for has come just before. So in
/// a call that can be woken unseen it runs on, and becomes free when the calling thread ends. Only
/// if it `handles_outside_signals`, for until then nobody else can trace it.
Status set_free(TracedThread& thread, const ForeignMemory& memory);

/// `set_free` in two steps, for a process of several threads. During the first the registers are
/// ours, which a core would show if another thread were running already.
class ThreadToFree {
 public:
  /// `thread` outlives this.
  static Result<ThreadToFree> prepare(TracedThread& thread, const ForeignMemory& memory);
  /// For one that needs nothing but to be detached from, as in a group stop.
  explicit ThreadToFree(TracedThread& thread) : thread_(&thread) {}

  Status let_go() const;
  /// Whether the end of the calling thread would do the same as `let_go`.
  bool is_only_detached() const { return !other_stop_ && !runs_on_; }

 private:
  TracedThread* thread_;
  std::optional<Stop> other_stop_;
  bool runs_on_ = false;
};

/// TracedThread::go_on_in_call for a thread that is to outlive us: whenever we are killed, it goes
/// on with its own signal mask.
Result<std::optional<Stop>> go_on_unharmed(const TracedThread& thread, const ForeignMemory& memory);

}  // namespace drover
