#include "common/process/tracing/tracer.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <thread>

#include "common/process/injection/returning_call.h"
#include "common/process/interrupted/short_transfer.h"

namespace drover {
namespace {

/// While it is traced, signals that the program ignores wake a thread, too (sig_ignored in
/// kernel/signal.c). The kernel begins a call anew then that has said ERESTARTSYS, unless a part of
/// what it is to transfer has been. Those who call futex(2) expect to be woken for nothing anyway.
bool is_woken_unseen(const Registers& r) {
  if (static_cast<std::int64_t>(r.rax) != kErestartsys) return false;
  switch (r.orig_rax) {
    case SYS_read:
    case SYS_accept:
    case SYS_accept4:
    case SYS_wait4:
    case SYS_waitid:
      return true;
    case SYS_recvfrom:
      return !may_be_cut_short(SYS_recvfrom, r.rdx, r.r10);
    default:
      return false;
  }
}

/// Whether the program is to handle a signal that waits for the thread.
Result<bool> handler_waits(const TracedThread& thread) {
  DROVER_TRY(const SignalMask caught, caught_signals(thread.tid()));
  DROVER_TRY(const SignalMask mask, thread.signal_mask());
  DROVER_TRY(const SignalMask pending, pending_signals(thread.tid()));
  return (pending & ~mask & caught) != 0;
}

/// TracedThread::enter_call, but the call that it enters with its signals blocked is one of ours,
/// which has a way back. At its beginning that is turned into the program's: the kernel looks at
/// number and arguments only after the stop (ptrace(2), "Syscall-stops").
Result<std::optional<Stop>> enter_by_way_back(const TracedThread& thread,
                                              const ForeignMemory& memory, const Registers& own) {
  // There is room for one way back. A thread that has not stopped in time has yet to go it.
  thread_local bool way_is_taken = false;
  if (way_is_taken) return thread.enter_call();
  const auto way = ReturningCall::put(thread, memory);
  // Once its first thread has ended, the mappings of a process are not to be had by its pid.
  if (!way) return thread.enter_call();
  Registers ours = own;
  ours.orig_rax = static_cast<std::uint64_t>(-1);
  ours.rax = SYS_getpid;
  ours.rip = way->call().value();
  DROVER_CHECK(thread.set_registers(ours));
  way_is_taken = true;
  DROVER_TRY(const auto other_stop, thread.enter_call());
  way_is_taken = false;
  if (other_stop && other_stop->gone()) return other_stop;
  Registers next = own;
  if (!other_stop) {
    next.orig_rax = restarted(own).rax;
    next.rax = static_cast<std::uint64_t>(-ENOSYS);
  }
  DROVER_CHECK(thread.set_registers(next));
  DROVER_CHECK(way->remove());
  return other_stop;
}

/// The call's own signal mask is in force only once it has been entered again. Before that, a
/// signal which only that mask blocks would end it with EINTR.
bool waits_under_own_mask(const Registers& r) {
  return r.orig_rax == SYS_rt_sigsuspend || (r.orig_rax == SYS_ppoll && r.r10 != 0) ||
         (r.orig_rax == SYS_pselect6 && r.r9 != 0);
}

}  // namespace

void run_as_tracer(const std::function<void()>& work) {
  pid_t tid = -1;
  std::thread([&] {
    tid = static_cast<pid_t>(syscall(SYS_gettid));
    work();
  }).join();
  // It can be joined just before the kernel detaches, but is there until then.
  while (syscall(SYS_tgkill, getpid(), tid, 0) == 0) sched_yield();
}

bool handles_outside_signals(pid_t pid) {
  constexpr int kSetXidSignal = 33;  // nptl(7); every threaded program has its handler
  const SignalMask own = signal_bit(SIGSEGV) | signal_bit(SIGBUS) | signal_bit(SIGFPE) |
                         signal_bit(SIGILL) | signal_bit(kSetXidSignal);
  const auto caught = caught_signals(pid);
  return !caught || (*caught & ~own) != 0;
}

// One that a signal ends anyway may be entered and woken.
Result<ThreadToFree> ThreadToFree::prepare(TracedThread& thread, const ForeignMemory& memory) {
  ThreadToFree ready(thread);
  DROVER_TRY(const Registers r, thread.registers());
  if (!is_in_call(r)) return ready;
  ready.runs_on_ = is_woken_unseen(r) && handles_outside_signals(thread.tid());
  if (!ready.runs_on_ && !waits_under_own_mask(r)) {
    DROVER_TRY(const bool ends, handler_waits(thread));
    if (!ends) return ready;
  }
  DROVER_TRY(ready.other_stop_, enter_by_way_back(thread, memory, r));
  return ready;
}

Status ThreadToFree::let_go() const {
  if (other_stop_) return thread_->detach_at(*other_stop_);
  return runs_on_ ? thread_->resume() : thread_->detach();
}

Status set_free(TracedThread& thread, const ForeignMemory& memory) {
  DROVER_TRY(const ThreadToFree ready, ThreadToFree::prepare(thread, memory));
  return ready.let_go();
}

Result<std::optional<Stop>> go_on_unharmed(const TracedThread& thread,
                                           const ForeignMemory& memory) {
  DROVER_TRY(const Registers r, thread.registers());
  std::optional<Stop> other_stop;
  if (is_in_call(r)) {
    DROVER_TRY(other_stop, enter_by_way_back(thread, memory, r));
  }
  if (!other_stop) DROVER_CHECK(thread.resume());
  return other_stop;
}

}  // namespace drover
