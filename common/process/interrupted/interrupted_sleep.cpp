#include "common/process/interrupted/interrupted_sleep.h"

#include <sys/syscall.h>

#include <tuple>

#include "common/process/interrupted/continued_call.h"

namespace drover {

extern "C" const ContinuationPage::Code kSleepCode;  // interrupted_sleep.S

namespace {

/// What the code finds behind itself: when the sleep ends, the arguments of the call that is
/// continued, and where the time left goes.
struct Record {
  timespec until;
  std::uint64_t first, second, third;
  std::uint64_t left;
  std::uint64_t fourth;
  std::uint64_t back_to;
};

/// Whether the sleep wakes the machine from suspend, as the rest of it has to.
bool wakes_machine(const Registers& r) {
  return r.orig_rax == SYS_clock_nanosleep &&
         (r.rdi == CLOCK_REALTIME_ALARM || r.rdi == CLOCK_BOOTTIME_ALARM);
}

/// By which clock a sleep that lasts for a time can be made one until a point in time.
std::optional<clockid_t> continuing_clock(std::uint64_t clock) {
  switch (clock) {
    case CLOCK_MONOTONIC:
    case CLOCK_REALTIME:  // setting it does not change how long a relative sleep lasts
    case CLOCK_TAI:
      return CLOCK_MONOTONIC;
    case CLOCK_BOOTTIME:
    case CLOCK_BOOTTIME_ALARM:  // shows the same time, but only where there is a hardware clock
    case CLOCK_REALTIME_ALARM:
      return CLOCK_BOOTTIME;
    default:
      return std::nullopt;
  }
}

}  // namespace

std::optional<Sleep> interrupted_sleep(const Registers& r) {
  if (static_cast<std::int64_t>(r.rax) != kErestartRestartblock) return std::nullopt;
  if (r.orig_rax == SYS_nanosleep) {
    return Sleep{CLOCK_MONOTONIC, ForeignAddress(r.rdi), ForeignAddress(r.rsi)};
  }
  if (r.orig_rax != SYS_clock_nanosleep || (r.rsi & TIMER_ABSTIME) != 0) return std::nullopt;
  const auto clock = continuing_clock(r.rdi);
  if (!clock) return std::nullopt;
  return Sleep{*clock, ForeignAddress(r.rdx), ForeignAddress(r.r10)};
}

// The kernel goes back to the instruction with restart_syscall's number in rax, whatever orig_rax
// says, and leaves the arguments as they were (arch_do_signal_or_restart in
// arch/x86/kernel/signal.c).
std::optional<Registers> shown_as_earlier_call(Registers now, const Registers& earlier) {
  constexpr std::uint64_t kSyscallInstruction = 2;  // bytes
  const auto call_of = [](const Registers& r) {
    return std::tie(r.rsp, r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9);
  };
  const bool is_in_it = now.rip == earlier.rip && now.orig_rax == SYS_restart_syscall &&
                        is_restart(static_cast<std::int64_t>(now.rax));
  const bool is_before_it =
      now.rip + kSyscallInstruction == earlier.rip && now.rax == SYS_restart_syscall;
  if (call_of(now) != call_of(earlier) || (!is_in_it && !is_before_it)) return std::nullopt;
  now.rip = earlier.rip;
  now.orig_rax = earlier.orig_rax;
  now.rax = static_cast<std::uint64_t>(kErestartRestartblock);
  return now;
}

Result<Registers> continue_sleep(pid_t tid, const Registers& r, const Sleep& sleep,
                                 std::chrono::nanoseconds until, const ForeignMemory& memory,
                                 Injection& injection) {
  DROVER_TRY(const ContinuationPage page, continuation_page(tid, r, memory, injection));
  const auto seconds = std::chrono::floor<std::chrono::seconds>(until);
  const timespec point{seconds.count(), (until - seconds).count()};
  DROVER_CHECK(memory.write(page.code(), kSleepCode));
  DROVER_CHECK(memory.write_record(
      page.record(), Record{point, r.rdi, r.rsi, r.rdx, sleep.left.value(), r.r10, r.rip}));
  Registers rest = r;
  rest.rdi = static_cast<std::uint64_t>(wakes_machine(r) ? CLOCK_BOOTTIME_ALARM : sleep.clock);
  rest.rsi = TIMER_ABSTIME;
  rest.rdx = page.record().value();
  rest.r10 = 0;
  return in_continued_call(rest, page, SYS_clock_nanosleep);
}

}  // namespace drover
