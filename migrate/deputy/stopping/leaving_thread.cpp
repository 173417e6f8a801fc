#include "migrate/deputy/stopping/leaving_thread.h"

#include <fcntl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <chrono>
#include <ctime>
#include <utility>

#include "common/process/inner_ids.h"
#include "common/process/interrupted/continued_call.h"
#include "common/process/interrupted/interrupted_sleep.h"
#include "common/process/interrupted/short_transfer.h"
#include "common/process/interrupted/timed_wait.h"
#include "common/process/time/clock_offsets.h"
#include "common/process/tracing/tracer.h"
#include "migrate/process_status.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {
namespace {

/// One that has ended, but of which there is still a trace, cannot be seized: EPERM.
bool is_ending(pid_t tid) {
  const auto status = read_process(tid);
  return !status || status->state == 'Z' || status->state == 'X';
}

}  // namespace

Result<ForeignMemory> memory_through_thread(pid_t pid, pid_t tid) {
  const std::string path = "/proc/" + std::to_string(pid) + "/task/" + std::to_string(tid) + "/mem";
  OwnedFd mem(open(path.c_str(), O_RDWR | O_CLOEXEC));
  if (!mem) return errno_error("open " + path);
  return ForeignMemory(pid, std::move(mem));
}

Result<bool> LeavingThread::seize() {
  auto thread = TracedThread::seize(tid_, PTRACE_O_TRACESYSGOOD);
  if (!thread && (thread.error().code == ESRCH || is_ending(tid_))) return false;
  DROVER_TRY(thread_, std::move(thread));
  seized_ = true;
  DROVER_CHECK(thread_.interrupt());
  return true;
}

Status LeavingThread::inspect_stopped(const std::function<Status(const Stop&)>& inspect) {
  stops_ = false;
  DROVER_TRY(const Stop stop, thread_.wait_for_stop());
  if (stop.gone()) return {};
  if (Status inspected = inspect(stop); !inspected) {
    DROVER_CHECK(thread_.detach_at(stop));
    return inspected;
  }
  // A call that could not go on elsewhere goes on here.
  if (const auto there = freeze(stop); there && !*there) stops_ = false;
  return {};
}

Result<bool> LeavingThread::freeze_outside(ForeignRange vdso) {
  constexpr int kMostTries = 100;
  constexpr timespec kPause{0, 20'000};
  for (int tries = 1;; ++tries) {
    DROVER_TRY(const bool there, freeze(std::nullopt));
    if (!there || in_group_stop_ || tries == kMostTries) return there;
    DROVER_TRY(const Registers r, thread_.registers());
    if (!vdso.contains(ForeignAddress(r.rip)) || is_in_call(r)) return true;
    DROVER_CHECK(thread_.resume());
    frozen_ = false;
    nanosleep(&kPause, nullptr);
    DROVER_CHECK(thread_.interrupt());
  }
}

Result<bool> LeavingThread::freeze(std::optional<Stop> met) {
  for (;;) {
    auto stopped = met ? Result<Stop>(*met) : thread_.wait_for_stop();
    met.reset();
    stops_ = stopped.ok();
    DROVER_TRY(const Stop stop, std::move(stopped));
    if (stop.gone()) return false;
    frozen_ = true;
    if (stop.by_event()) {
      in_group_stop_ = stop.kind == Stop::Kind::kGroupStop;
      DROVER_TRY(const bool settled, settle_interrupted_call());
      // In a stop, what waits comes after it, wherever the process is then.
      if (settled || in_group_stop_) return true;
      // Let go, it stops at the delivery of the signal that waits.
      DROVER_TRY(met, go_on_unharmed(thread_, *memory_));
      frozen_ = met.has_value();
      if (!met) {
        DROVER_TRY(met, await_signal());
      }
      continue;
    }
    // A signal was on its way: the process takes it before it leaves.
    DROVER_CHECK(thread_.interrupt());
    DROVER_CHECK(thread_.resume(stop.kind == Stop::Kind::kSignal ? stop.signal : 0));
    frozen_ = false;
  }
}

// But one that waits for the process may be taken by another thread, and this one goes on.
Result<std::optional<Stop>> LeavingThread::await_signal() {
  constexpr std::chrono::milliseconds kDelivery{20};
  DROVER_TRY(const std::optional<Stop> stop, thread_.wait_within(kDelivery));
  if (!stop) DROVER_CHECK(thread_.interrupt());
  return stop;
}

Result<bool> LeavingThread::is_there() {
  DROVER_TRY(const std::optional<Stop> stop, thread_.poll());
  if (stop && stop->gone()) stops_ = false;
  return stops_;
}

Result<bool> LeavingThread::hold() {
  if (!seized_ || !stops_) return false;
  if (frozen_) return true;
  DROVER_CHECK(thread_.interrupt());
  for (;;) {
    DROVER_TRY(const Stop stop, thread_.wait_for_stop());
    frozen_ = stop.by_event();
    in_group_stop_ = stop.kind == Stop::Kind::kGroupStop;
    if (frozen_ || stop.gone()) return frozen_;
    DROVER_CHECK(thread_.interrupt());
    DROVER_CHECK(thread_.resume(stop.kind == Stop::Kind::kSignal ? stop.signal : 0));
  }
}

Result<bool> LeavingThread::let_go() {
  if (let_go_) {
    DROVER_CHECK(detach_at_signal());
    return true;
  }
  std::optional<Stop> stop;
  if (seized_ && stops_ && !frozen_) {
    DROVER_TRY(stop, thread_.poll());
    if (!stop) return false;
  }
  let_go_ = true;
  const auto own = memory_through_thread(pid_, tid_);  // the leader may be free already
  const ForeignMemory* const common = std::exchange(memory_, own ? &*own : memory_);
  const Status released = release(stop);
  memory_ = common;
  if (!released) return released.error();
  return true;
}

Status LeavingThread::release(const std::optional<Stop>& stop) {
  if (stop) {
    // The stop that it was asked for may come upon a call that shows it.
    const Result<bool> there = freeze(stop);
    if (there && !*there) return {};
  }
  DROVER_TRY(const bool held, hold());
  seized_ = false;
  if (held) DROVER_CHECK(in_group_stop_ ? thread_.detach() : set_free(thread_, *memory_));
  return {};
}

// There is nothing to be heard of one that is free already.
Status LeavingThread::detach_at_signal() {
  const Result<std::optional<Stop>> stop = thread_.poll();
  return stop && *stop ? thread_.detach_at(**stop) : Status{};
}

// A call that our stop has interrupted must not show it: the kernel restarts most by itself,
// but some give EINTR for any wake-up. False: a signal is waiting, which is to be taken first: it
// may be one that the program has just sent itself, and is handled before that call returns.
Result<bool> LeavingThread::settle_interrupted_call() {
  DROVER_TRY(Registers r, thread_.registers());
  DROVER_CHECK(recognize_sleep(r));
  const auto call = static_cast<std::int64_t>(r.orig_rax);
  const auto result = static_cast<std::int64_t>(r.rax);
  DROVER_TRY(const bool cut_short, is_cut_short(r, *memory_));
  DROVER_TRY(const SignalMask mask, blocked_signals(tid_));
  DROVER_TRY(const SignalMask pending, pending_signals(tid_));
  const bool waits = (pending & ~mask) != 0;
  if (call < 0 || (!is_restart(result) && result != -EINTR && !cut_short)) return !waits;
  // But a wait that the kernel would resume from what it keeps could not be moved any more then.
  if (waits && result != kErestartRestartblock) return false;
  if (cut_short) {
    DROVER_CHECK(continue_write(r));
    return true;
  }
  if (call == SYS_restart_syscall && result == kErestartRestartblock) {
    return try_again("it is restarting an interrupted system call; try again");
  }
  DROVER_TRY(const bool sleeps_on, continue_sleep(r));
  if (sleeps_on) return !waits;
  const bool begun_anew =
      (result == kErestartRestartblock && call != SYS_nanosleep && call != SYS_clock_nanosleep) ||
      (result == -EINTR && is_made_again_after_eintr(static_cast<int>(call)));
  if (!begun_anew) return !waits;
  r.rax = static_cast<std::uint64_t>(kErestartnohand);
  DROVER_TRY(const bool known, is_timed_wait(r) ? is_continued(r, *memory_) : false);
  if (known) {
    DROVER_TRY(r, rest_of_wait(r));
  }
  DROVER_CHECK(thread_.set_registers(r));
  return !waits;
}

Status LeavingThread::recognize_sleep(Registers& r) {
  if (earlier_ == nullptr) return {};
  const auto result = static_cast<std::int64_t>(r.rax);
  if (result == kErestartRestartblock && r.orig_rax != SYS_restart_syscall) (*earlier_)[tid_] = r;
  const auto earlier = earlier_->find(tid_);
  if (earlier == earlier_->end()) return {};
  const auto shown = shown_as_earlier_call(r, earlier->second);
  if (!shown) return {};
  r = *shown;
  return thread_.set_registers(r);
}

// When it ends is known since it was away.
Result<Registers> LeavingThread::rest_of_wait(const Registers& registers) {
  DROVER_TRY(const ClockOffsets clocks, ClockOffsets::of(pid_));
  DROVER_TRY(Injection injection, Injection::returning(thread_, *memory_));
  DROVER_TRY(const Registers rest,
             continue_timed_wait(InnerIds::of(tid_).tid, registers, {}, clocks.now(CLOCK_MONOTONIC),
                                 *memory_, injection));
  DROVER_CHECK(injection.end());
  return rest;
}

Status LeavingThread::continue_write(const Registers& registers) {
  if (!transfers_wait(pid_, static_cast<int>(registers.rdi))) return {};
  DROVER_TRY(Injection injection, Injection::returning(thread_, *memory_));
  DROVER_TRY(const Registers rest,
             continue_short_transfer(InnerIds::of(tid_).tid, registers, *memory_, injection));
  DROVER_CHECK(injection.end());
  return thread_.set_registers(rest);
}

// The kernel has just written the time left to where the program wants it, if it does.
Result<bool> LeavingThread::continue_sleep(const Registers& registers) {
  const auto sleep = interrupted_sleep(registers);
  if (!sleep || sleep->left.is_null()) return false;
  DROVER_TRY(const auto left, memory_->read_record<timespec>(sleep->left));
  DROVER_TRY(const ClockOffsets clocks, ClockOffsets::of(pid_));
  const auto until = clocks.now(sleep->clock) + bounded(left);
  DROVER_TRY(Injection injection, Injection::returning(thread_, *memory_));
  DROVER_TRY(const Registers rest, drover::continue_sleep(InnerIds::of(tid_).tid, registers, *sleep,
                                                          until, *memory_, injection));
  DROVER_CHECK(injection.end());
  DROVER_CHECK(thread_.set_registers(rest));
  return true;
}

}  // namespace drover
