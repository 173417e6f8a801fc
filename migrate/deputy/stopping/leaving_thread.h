// One thread of a process that is about to leave its home: held, and its call brought to a point
// from which it can go on elsewhere.
#pragma once

#include <functional>
#include <map>

#include "common/process/memory/foreign_memory.h"
#include "common/process/tracing/traced_thread.h"

namespace drover {

/// The registers of threads that a stop of ours has met in a sleep, by thread. The kernel goes on
/// with that as restart_syscall(2), which does not tell which call it is.
using EarlierSleeps = std::map<pid_t, Registers>;

/// For the tracer of a thread whose leader it does not trace. With CONFIG_PROC_MEM_FORCE_PTRACE,
/// code can be written only through the mem file of the very task that is traced
/// (proc_mem_foll_force() in the kernel's fs/proc/base.c).
Result<ForeignMemory> memory_through_thread(pid_t pid, pid_t tid);

class LeavingThread {
 public:
  /// `memory` and `earlier` outlive this.
  LeavingThread(pid_t pid, pid_t tid, const ForeignMemory& memory, EarlierSleeps* earlier = nullptr)
      : pid_(pid), tid_(tid), memory_(&memory), earlier_(earlier) {}

  pid_t tid() const { return tid_; }
  const TracedThread& thread() const { return thread_; }
  /// Another view of the same memory, which outlives this.
  void use(const ForeignMemory& memory) { memory_ = &memory; }

  /// Begins to trace it, and asks it to stop. False: it has ended.
  Result<bool> seize();
  /// Instead of `freeze_outside`: waits for its stop, and calls `inspect` before anything is done
  /// to it. If that fails, it is detached without having made a call of ours.
  Status inspect_stopped(const std::function<Status(const Stop&)>& inspect);
  /// Waits until it is stopped where its state can be taken. Signals that were on their way are
  /// taken before. False: it has ended.
  /// One that is met in the `vdso` is let run on, some times: to lead it out step by step
  /// (capture_thread) may not succeed, and would end it if we died meanwhile.
  Result<bool> freeze_outside(ForeignRange vdso);
  /// Whether it said then that the process is stopped by a signal.
  bool in_group_stop() const { return in_group_stop_; }
  /// Whether it has not been killed since it was frozen.
  Result<bool> is_there();
  /// Whether it is stopped, by force if need be. One that does not stop is let go by our own end.
  Result<bool> hold();
  /// Lets it go on as if nothing had been; free it is at the end of the calling thread
  /// (common/process/tracing/tracer.h). False: the stop that it was asked for is still to come. To
  /// be called again until then, so that no signal waits for that end.
  Result<bool> let_go();

 private:
  Result<bool> freeze(std::optional<Stop> met);
  Result<std::optional<Stop>> await_signal();
  Status release(const std::optional<Stop>& stop);
  Status detach_at_signal();
  Result<bool> settle_interrupted_call();
  Status recognize_sleep(Registers& registers);
  Status continue_write(const Registers& registers);
  Result<bool> continue_sleep(const Registers& registers);
  Result<Registers> rest_of_wait(const Registers& registers);

  pid_t pid_;
  pid_t tid_;
  const ForeignMemory* memory_;
  EarlierSleeps* earlier_;
  TracedThread thread_;
  bool seized_ = false;
  bool frozen_ = false;
  bool in_group_stop_ = false;
  bool stops_ = true;
  bool let_go_ = false;
};

}  // namespace drover
