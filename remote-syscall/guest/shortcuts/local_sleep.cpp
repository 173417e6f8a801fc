#include "remote-syscall/guest/shortcuts/local_sleep.h"

#include <sys/syscall.h>
#include <sys/time.h>

#include <algorithm>
#include <ctime>

#include "common/clock.h"
#include "common/process/interrupted/continued_call.h"
#include "remote-syscall/guest/body/held_call.h"

namespace drover {
namespace {

using SleepLength = std::optional<std::chrono::nanoseconds>;

template <class Time>
std::optional<Time> read_time(const Body& body, std::uint64_t address) {
  Time time{};
  const auto bytes = std::as_writable_bytes(std::span(&time, 1));
  if (body.memory.read_as_process(ForeignAddress(address), bytes) != sizeof time)
    return std::nullopt;
  return time;
}

SleepLength valid_time(const timespec& time) {
  if (time.tv_sec < 0 || time.tv_nsec < 0 || time.tv_nsec >= std::nano::den) return std::nullopt;
  return bounded(time);
}

SleepLength timeval_at(const Body& body, std::uint64_t address) {
  const auto time = read_time<timeval>(body, address);
  if (!time || time->tv_usec < 0 || time->tv_usec >= std::micro::den) return std::nullopt;
  return valid_time({time->tv_sec, time->tv_usec * 1000});
}

SleepLength length_by_clock(const Body& body, const CallArguments& a) {
  const auto clock = static_cast<clockid_t>(a[0]);
  const auto flags = static_cast<int>(a[1]);
  if (flags == 0 &&
      (clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME))
    return read_timespec(body, a[2]);
  if (flags != TIMER_ABSTIME || clock != CLOCK_MONOTONIC) return std::nullopt;
  const SleepLength until = read_timespec(body, a[2]);
  if (!until) return std::nullopt;
  return *until - std::chrono::nanoseconds(now_ns(CLOCK_MONOTONIC)) - body.clock_ahead;
}

SleepLength length_of_sleep(const Body& body, int number, const CallArguments& a) {
  if (!call_has(number, a, CallFlag::kNoEffect)) return std::nullopt;
  const Syscall& row = syscall_row(number);
  if (const auto i = row.find(ArgumentRole::kWaitMask); i && a[*i] != 0) return std::nullopt;
  return length_of_wait(body, number, a);
}

/// Where an interrupted sleep has the time left written; null if nowhere.
ForeignAddress place_of_time_left(const seccomp_data& call) {
  const auto index = syscall_row(call.nr).find(ArgumentRole::kTimeUnslept);
  return ForeignAddress(index ? call.args[*index] : 0);
}

}  // namespace

SleepLength read_timespec(const Body& body, std::uint64_t address) {
  const auto time = read_time<timespec>(body, address);
  return time ? valid_time(*time) : std::nullopt;
}

SleepLength length_of_wait(const Body& body, int number, const CallArguments& a) {
  const Syscall& row = syscall_row(number);
  if (const auto i = row.find(ArgumentRole::kTimespec)) return read_timespec(body, a[*i]);
  if (const auto i = row.find(ArgumentRole::kTimeval)) return timeval_at(body, a[*i]);
  if (const auto i = row.find(ArgumentRole::kMilliseconds); i && static_cast<int>(a[*i]) >= 0)
    return std::chrono::milliseconds(static_cast<int>(a[*i]));
  return row.find(ArgumentRole::kTimeByClock) ? length_by_clock(body, a) : std::nullopt;
}

std::optional<LocalSleep> LocalSleep::of_call(const Body& body, const seccomp_data& call) {
  const SleepLength length = length_of_sleep(body, call.nr, notified_arguments(call));
  if (!length || *length >= kTooLong) return std::nullopt;
  const ForeignAddress left = place_of_time_left(call);
  if (body.has_at_home({left, left + sizeof(timespec)})) return std::nullopt;
  return LocalSleep(call, *length);
}

// The kernel restarts a call by going back to its instruction with the number in rax, and leaves
// the arguments as they were (arch_do_signal_or_restart in arch/x86/kernel/signal.c). They tell
// this sleep from a later wait for a futex, of which the supervisor has seen nothing.
bool LocalSleep::is_resumed_by(const Registers& r) const {
  constexpr std::uint64_t kSyscallInstruction = 2;  // bytes
  const CallArguments arguments{r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9};
  if (arguments != notified_arguments(call_)) return false;
  if (r.rip + kSyscallInstruction == call_.instruction_pointer) return r.rax == SYS_restart_syscall;
  if (r.rip != call_.instruction_pointer) return false;
  const auto result = static_cast<std::int64_t>(r.rax);
  if (r.orig_rax == SYS_restart_syscall) return is_restart(result);
  return r.orig_rax == static_cast<std::uint64_t>(call_.nr) && result == kErestartRestartblock;
}

// The time left that the kernel has written is too much if the process has been stopped since.
Status LocalSleep::show_interrupted(const Body& body, const TracedThread& thread) const {
  if (const ForeignAddress place = place_of_time_left(call_); !place.is_null()) {
    const auto left = std::max(length_ - (Clock::now() - began_), Clock::duration::zero());
    static_assert(kTooLong <= std::chrono::seconds(1));
    const timespec time{0, std::chrono::nanoseconds(left).count()};
    // It may have been unmapped since.
    static_cast<void>(body.memory.write_as_process(place, std::as_bytes(std::span(&time, 1))));
  }
  DROVER_TRY(Registers r, thread.registers());
  r.rip = call_.instruction_pointer;
  r.orig_rax = static_cast<std::uint64_t>(call_.nr);
  r.rax = static_cast<std::uint64_t>(kErestartRestartblock);
  return thread.set_registers(r);
}

}  // namespace drover
