#include "common/process/interrupted/timed_wait.h"

#include <sys/syscall.h>

#include <algorithm>
#include <ctime>

#include "common/process/interrupted/continued_call.h"

namespace drover {

extern "C" const ContinuationPage::Code kTimedWaitCode;  // timed_wait.S

namespace {

using std::chrono::milliseconds;
using std::chrono::nanoseconds;
using std::chrono::seconds;

constexpr int kEpollPwait2 = 441;  // Linux 5.11

/// What the code finds behind itself: the arguments of the call, as the program made it. And when
/// the wait ends, by CLOCK_MONOTONIC.
struct Record {
  std::uint64_t first, second, third, fourth, fifth;
  std::uint64_t back_to;
  std::int64_t until_ns;
};

/// Where a call has its limit of time: milliseconds, or the address of a struct timespec.
struct WaitLimit {
  std::uint64_t number;
  decltype(&Registers::rdx) argument;
  bool is_timespec;
};
constexpr WaitLimit kLimits[] = {
    {SYS_poll, &Registers::rdx, false},           {SYS_epoll_wait, &Registers::r10, false},
    {SYS_epoll_pwait, &Registers::r10, false},    {kEpollPwait2, &Registers::r10, true},
    {SYS_rt_sigtimedwait, &Registers::rdx, true}, {SYS_semtimedop, &Registers::r10, true},
};

const WaitLimit* limit_of(const Registers& r) {
  const auto found =
      std::ranges::find(kLimits, static_cast<std::uint64_t>(r.orig_rax), &WaitLimit::number);
  return found == std::end(kLimits) ? nullptr : found;
}

Result<nanoseconds> length_of(const Registers& r, const WaitLimit& limit,
                              const ForeignMemory& memory) {
  if (!limit.is_timespec) {
    return nanoseconds(milliseconds(static_cast<std::int32_t>(r.*limit.argument)));
  }
  DROVER_TRY(const auto given, memory.read_record<timespec>(ForeignAddress(r.*limit.argument)));
  return bounded(given);
}

}  // namespace

bool is_timed_wait(const Registers& r) {
  if (!is_restart(static_cast<std::int64_t>(r.rax))) return false;
  const WaitLimit* limit = limit_of(r);
  if (!limit) return false;
  const auto value = static_cast<std::uint64_t>(r.*limit->argument);
  return limit->is_timespec ? value != 0 : static_cast<std::int32_t>(value) > 0;
}

Result<Registers> continue_timed_wait(pid_t tid, const Registers& r, nanoseconds so_far,
                                      nanoseconds now, const ForeignMemory& memory,
                                      Injection& injection) {
  const WaitLimit* limit = limit_of(r);
  if (!limit) return unexpected_state("not a system call with a timeout");
  DROVER_TRY(const ContinuationPage page, continuation_page(tid, r, memory, injection));
  Record record{r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.rip, 0};
  if (page.in_use) {
    DROVER_TRY(record, memory.read_record<Record>(page.record()));
  } else {
    DROVER_TRY(const nanoseconds whole, length_of(r, *limit, memory));
    record.until_ns = (now + whole - so_far).count();
  }
  const nanoseconds left = std::max(nanoseconds(0), nanoseconds(record.until_ns) - now);
  Registers rest = r;
  if (limit->is_timespec) {
    const auto whole = std::chrono::floor<seconds>(left);
    DROVER_CHECK(
        memory.write_record(page.extra(), timespec{whole.count(), (left - whole).count()}));
    rest.*limit->argument = page.extra().value();
  } else {
    rest.*limit->argument =
        static_cast<std::uint64_t>(std::chrono::ceil<milliseconds>(left).count());
  }
  DROVER_CHECK(memory.write(page.code(), kTimedWaitCode));
  DROVER_CHECK(memory.write_record(page.record(), record));
  return in_continued_call(rest, page, r.orig_rax);
}

}  // namespace drover
