#include "remote-syscall/guest/journal/timed_call.h"

#include <linux/futex.h>
#include <sys/syscall.h>

#include "remote-syscall/guest/body/held_call.h"
#include "remote-syscall/guest/shortcuts/local_sleep.h"
#include "remote-syscall/table/filter.h"

namespace drover {
namespace {

// futex(2); the newer calls have the clock behind the time (kernel/futex/syscalls.c).
std::optional<CallTimeout> timeout_of_futex(const Body& body, int number, const CallArguments& a,
                                            std::size_t index) {
  const auto time = read_timespec(body, a.at(index));
  if (!time) return std::nullopt;
  CallTimeout timeout{CallTimeout::kFutex, time->count()};
  const int operation = static_cast<int>(a[1]) & ~FUTEX_PRIVATE_FLAG;
  if (number != SYS_futex)
    timeout.until = static_cast<clockid_t>(a.at(index + 1));
  else if (operation == FUTEX_WAIT)
    return timeout;
  else if ((operation & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET)
    timeout.until = (operation & FUTEX_CLOCK_REALTIME) != 0 ? CLOCK_REALTIME : CLOCK_MONOTONIC;
  const clockid_t clock = timeout.until.value_or(-1);
  const bool is_valid = clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC;
  return is_valid ? std::optional(timeout) : std::nullopt;
}

}  // namespace

std::optional<CallTimeout> timeout_of_call(const Body& body, const seccomp_data& call) {
  const CallArguments a = notified_arguments(call);
  if (const auto index = futex_timeout_argument(call.nr))
    return timeout_of_futex(body, call.nr, a, *index);
  const auto sleep = LocalSleep::of_call(body, call);
  if (!sleep) return std::nullopt;
  if (const auto absolute = SleepCall::of(body, call.nr, a)) return absolute->timeout();
  return CallTimeout{CallTimeout::kSleep, sleep->length().count()};
}

std::optional<CallTimeout> timeout_at_home(const Body& body, const seccomp_data& call) {
  const CallArguments a = notified_arguments(call);
  if (const auto absolute = SleepCall::of(body, call.nr, a)) return absolute->timeout();
  const auto length = length_of_wait(body, call.nr, a);
  return length ? std::optional(CallTimeout{CallTimeout::kSleep, length->count()}) : std::nullopt;
}

std::optional<SleepCall> SleepCall::of(const Body& body, int number, const CallArguments& a) {
  const auto clock = static_cast<clockid_t>(a[0]);
  if (number != SYS_clock_nanosleep || static_cast<int>(a[1]) != TIMER_ABSTIME ||
      (clock != CLOCK_MONOTONIC && clock != CLOCK_REALTIME))
    return std::nullopt;
  const auto until = read_timespec(body, a[2]);
  return until ? std::optional(SleepCall{clock, until->count()}) : std::nullopt;
}

std::optional<PollCall> PollCall::of(int number, const CallArguments& a) {
  if (number != SYS_epoll_wait && (number != SYS_epoll_pwait || a[4] != 0)) return std::nullopt;
  const auto argument = [&](std::size_t i) { return static_cast<std::int32_t>(a.at(i)); };
  return PollCall{argument(0), argument(2), argument(3)};
}

}  // namespace drover
