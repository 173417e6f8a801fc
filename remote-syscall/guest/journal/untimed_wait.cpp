#include "remote-syscall/guest/journal/untimed_wait.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <sys/time.h>

#include "common/process/injection/returning_call.h"
#include "remote-syscall/table/filter.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

Result<std::optional<Stop>> UntimedWait::begin(TimeLeft left) {
  const TracedThread& thread = thread_.thread;
  DROVER_TRY(const Registers call, thread.registers());
  Registers r = call;
  if (const auto index = futex_timeout_argument(static_cast<int>(r.orig_rax))) {
    (*index == 3 ? r.r10 : r.r8) = 0;
  } else {
    // For a word that stays 0.
    r.orig_rax = SYS_futex;
    r.rdi = (ClockPage::in(body_.scratch) + sizeof(ClockPage)).value();
    r.rsi = FUTEX_WAIT_PRIVATE;
    r.rdx = r.r10 = 0;
  }
  DROVER_CHECK(thread.set_registers(r));
  DROVER_TRY(const std::optional<Stop> other, thread.enter_call());
  if (other) {
    if (!other->gone()) DROVER_CHECK(thread.set_registers(call));
    return other;
  }
  call_ = call;
  left_ = std::move(left);
  end_ = End::kRestart;
  DROVER_CHECK(thread.resume_to_syscall());
  return other;
}

Status UntimedWait::interrupt(End end) {
  end_ = end;
  return thread_.thread.interrupt();
}

Status UntimedWait::finish(bool has_signal) {
  Registers r = *std::exchange(call_, std::nullopt);
  DROVER_TRY(const Registers ended, thread_.thread.registers());
  const bool is_sleep = !futex_timeout_argument(static_cast<int>(r.orig_rax));
  if (!is_sleep && !is_restart(static_cast<std::int64_t>(ended.rax))) {
    r.rax = ended.rax;
  } else if (end_ != End::kRestart) {
    r.rax = static_cast<std::uint64_t>(is_sleep || end_ == End::kWakeUp ? 0 : -ETIMEDOUT);
    tell_time_left(r, true);
  } else if (has_signal) {
    r.rax = static_cast<std::uint64_t>(kErestartnohand);
    tell_time_left(r, false);
  } else {
    r = restarted(r);
  }
  return thread_.thread.set_registers(r);
}

// select(2) and ppoll(2) always change their timeouts; nanosleep(2) tells only an interrupted one.
void UntimedWait::tell_time_left(const Registers& r, bool is_over) const {
  const CallArguments arguments{r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9};
  const Syscall& row = syscall_row(static_cast<int>(r.orig_rax));
  const auto put = [&](ArgumentRole role, const auto& time) {
    if (const auto index = row.find(role); index && arguments.at(*index) != 0)
      body_.memory.write_as_process(ForeignAddress(arguments.at(*index)),
                                    std::as_bytes(std::span(&time, 1)));
  };
  const std::int64_t ns = is_over ? 0 : std::max<std::int64_t>(0, left_().count());
  const timespec left{ns / std::nano::den, ns % std::nano::den};
  if (!row.find(ArgumentRole::kTimeUnslept)) {
    put(ArgumentRole::kTimespec, left);
    put(ArgumentRole::kTimeval, timeval{left.tv_sec, left.tv_nsec / 1000});
  } else if (!is_over && (r.orig_rax == SYS_nanosleep || (r.rsi & TIMER_ABSTIME) == 0)) {
    put(ArgumentRole::kTimeUnslept, left);
  }
}

}  // namespace drover
