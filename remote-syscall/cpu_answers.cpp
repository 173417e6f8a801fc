#include "remote-syscall/cpu_answers.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <unistd.h>

#include <algorithm>

#include "common/records.h"
#include "remote-syscall/cpu_clock_id.h"

namespace drover {
namespace {

constexpr std::int64_t kSecond = 1'000'000'000;

void take_from(timespec& time, std::uint64_t ns) {
  const std::int64_t left = time.tv_sec * kSecond + time.tv_nsec - static_cast<std::int64_t>(ns);
  time = {std::max<std::int64_t>(left, 0) / kSecond, std::max<std::int64_t>(left, 0) % kSecond};
}

timeval to_timeval(std::uint64_t ns) {
  const auto time = static_cast<std::int64_t>(ns);
  return {time / kSecond, time % kSecond / 1000};
}

}  // namespace

void tell_own_cpu(const CallRequest& request, CpuCharge& charge, std::int32_t pid,
                  std::int32_t caller, std::span<std::byte> data) {
  const auto which = static_cast<int>(request.arguments[0]);
  if (request.number == SYS_clock_gettime) {
    const auto clock = own_cpu_clock(which, pid, caller);
    if (!clock || clock->thread != 0) return;
    const std::uint64_t charged = reading(charge.charged(), clock->clock);
    return change_record<timespec>(data, [&](timespec& time) { take_from(time, charged); });
  }
  if (request.number == SYS_getrusage && which != RUSAGE_CHILDREN)
    raise_maxrss(data, charge.peak_kib());
  if (request.number == SYS_getrusage && which != RUSAGE_SELF) return;
  const auto own = charge.own();
  if (!own) return;
  if (request.number == SYS_getrusage) {
    return change_record<rusage>(data, [&](rusage& usage) {
      usage.ru_utime = to_timeval(own->user);
      usage.ru_stime = to_timeval(own->system);
    });
  }
  change_record<tms>(data, [&](tms& times) {
    times.tms_utime = static_cast<clock_t>(own->user / clock_tick());
    times.tms_stime = static_cast<clock_t>(own->system / clock_tick());
  });
}

std::uint64_t clock_tick() {
  static const auto tick = static_cast<std::uint64_t>(kSecond / sysconf(_SC_CLK_TCK));
  return tick;
}

void raise_maxrss(std::span<std::byte> data, std::uint64_t kib) {
  change_record<rusage>(data, [&](rusage& usage) {
    usage.ru_maxrss = std::max(usage.ru_maxrss, static_cast<long>(kib));
  });
}

}  // namespace drover
