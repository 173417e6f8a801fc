#include "remote-syscall/guest/stops/call_restart.h"

#include <linux/futex.h>
#include <sys/syscall.h>

#include <cerrno>
#include <utility>

#include "common/process/interrupted/interrupted_sleep.h"
#include "remote-syscall/guest/stops/disturbed_call.h"

namespace drover {
namespace {

/// The only calls that the body's kernel itself ends with ERESTARTSYS. That the filter may have
/// held one before it began cannot be told from that.
bool waits_for_futex(const Registers& r) {
  constexpr std::uint64_t kFutexWaitv = 449, kFutexWait = 455;
  if (r.orig_rax != SYS_futex) return r.orig_rax == kFutexWaitv || r.orig_rax == kFutexWait;
  const int operation = static_cast<int>(r.rsi) & FUTEX_CMD_MASK;
  return operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET;
}

}  // namespace

void CallRestart::note(std::int64_t result) {
  sleeps_at_home_ = result == kErestartRestartblock;
  if_signalled_ = sleeps_at_home_ ? kErestartnohand : is_restart(result) ? result : kErestartnointr;
}

Status CallRestart::note_stopped_call() {
  DROVER_TRY(const Registers r, thread_.thread.registers());
  const bool in_call = is_in_forwarded_call(r, body_.home_pid) && !is_in_local_sleep(r);
  note(in_call ? static_cast<std::int64_t>(r.rax) : 0);
  return {};
}

Status CallRestart::recognize_futex_wait() {
  DROVER_TRY(const Registers r, thread_.thread.registers());
  const auto result = static_cast<std::int64_t>(r.rax);
  if (r.orig_rax == SYS_futex && result == kErestartRestartblock) futex_wait_ = r;
  const auto shown = futex_wait_ ? shown_as_earlier_call(r, *futex_wait_) : std::nullopt;
  return shown ? thread_.thread.set_registers(*shown) : Status{};
}

Status CallRestart::restart_unseen_call() const {
  DROVER_TRY(Registers r, thread_.thread.registers());
  const auto number = static_cast<std::int64_t>(r.orig_rax);
  if (static_cast<std::int64_t>(r.rax) != kErestartsys || number < 0) return {};
  if (waits_for_futex(r)) return {};
  r.rax = static_cast<std::uint64_t>(if_signalled_);
  return thread_.thread.set_registers(r);
}

Status CallRestart::continue_disturbed(std::chrono::steady_clock::time_point sent) const {
  return continue_disturbed_call(body_, thread_, std::chrono::steady_clock::now() - sent);
}

Status CallRestart::prepare_for_move(SignalQueue& signals,
                                     std::chrono::steady_clock::time_point sent) {
  DROVER_CHECK(leave_futex());
  DROVER_TRY(const Registers r, thread_.thread.registers());
  const std::optional<LocalSleep> sleep = std::exchange(local_sleep_, std::nullopt);
  if (!sleep || !sleep->is_resumed_by(r)) return leave_restart_block(signals, sent);
  // From here on it is like one that was interrupted at home.
  DROVER_CHECK(sleep->show_interrupted(body_, thread_.thread));
  note(kErestartRestartblock);
  return leave_restart_block(signals, sleep->began());
}

std::optional<LocalSleep::Clock::time_point> CallRestart::show_for_snapshot(Registers& r) const {
  if (is_in_local_sleep(r)) {
    local_sleep_->show_as_unmade(r);
    return local_sleep_->began() + local_sleep_->length();
  }
  if (r.orig_rax == SYS_futex && static_cast<std::int64_t>(r.rax) == kErestartRestartblock)
    r.rax = static_cast<std::uint64_t>(kErestartnohand);
  return std::nullopt;
}

bool CallRestart::is_in_local_sleep(const Registers& registers) const {
  return local_sleep_ && local_sleep_->is_resumed_by(registers);
}

// What is left of the wait is known to this kernel alone: it is begun anew.
Status CallRestart::leave_futex() const {
  DROVER_TRY(Registers r, thread_.thread.registers());
  const auto result = static_cast<std::int64_t>(r.rax);
  if (result != kErestartRestartblock || r.orig_rax != SYS_futex) return {};
  r.rax = static_cast<std::uint64_t>(kErestartnohand);
  return thread_.thread.set_registers(r);
}

// A signal is to end the call that it is in, but did not come to it yet: the call gives EINTR, and
// what was left of it has been told. Otherwise that is known to P only while it is hollow.
Status CallRestart::leave_restart_block(SignalQueue& signals,
                                        std::chrono::steady_clock::time_point sent) {
  DROVER_TRY(Registers r, thread_.thread.registers());
  if (static_cast<std::int64_t>(r.rax) != kErestartRestartblock || !sleeps_at_home_) return {};
  DROVER_TRY(const bool ended_by_signal, signals.has_deliverable());
  if (ended_by_signal) {
    r.rax = static_cast<std::uint64_t>(-EINTR);
    r.orig_rax = static_cast<std::uint64_t>(-1);
    note(0);
    return thread_.thread.set_registers(r);
  }
  if (r.orig_rax == SYS_poll) {
    r.rax = static_cast<std::uint64_t>(kErestartnohand);
    DROVER_CHECK(thread_.thread.set_registers(r));
  }
  DROVER_CHECK(continue_disturbed(sent));
  DROVER_TRY(r, thread_.thread.registers());
  note(static_cast<std::int64_t>(r.rax));
  return {};
}

}  // namespace drover
