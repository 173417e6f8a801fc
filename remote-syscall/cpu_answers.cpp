#include "remote-syscall/cpu_answers.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>
#include <unistd.h>

#include <algorithm>

#include "common/process/proc_status.h"
#include "common/records.h"
#include "remote-syscall/cpu_clock_id.h"

namespace drover {
namespace {

constexpr std::int64_t kSecond = 1'000'000'000;

/// Adds to a kernel's structure of seconds and another part, of which `units` make a second.
template <class Time>
void add_to(Time& time, long Time::*part, std::int64_t units, std::uint64_t ns) {
  const auto more = static_cast<std::int64_t>(ns);
  time.tv_sec += more / kSecond;
  time.*part += more % kSecond / (kSecond / units);
  if (time.*part < units) return;
  time.*part -= units;
  ++time.tv_sec;
}

/// The unit of times(2), in nanoseconds.
std::uint64_t clock_tick() {
  static const auto tick = static_cast<std::uint64_t>(kSecond / sysconf(_SC_CLK_TCK));
  return tick;
}

const CpuAccount& account_of(Body& body, std::int32_t thread) {
  return thread == 0 ? body.cpu.process(body) : body.cpu.thread(body, thread);
}

void add_to_clock(clockid_t id, Body& body, std::int32_t caller, Bytes& data) {
  const auto clock = own_cpu_clock(id, body.home_pid, caller);
  if (!clock) return;
  const std::uint64_t more = reading(account_of(body, clock->thread).used, clock->clock);
  change_record<timespec>(data, [&](timespec& t) { add_to(t, &timespec::tv_nsec, kSecond, more); });
}

void raise_maxrss(std::span<std::byte> data, std::uint64_t kib) {
  change_record<rusage>(data, [&](rusage& usage) {
    usage.ru_maxrss = std::max(usage.ru_maxrss, static_cast<long>(kib));
  });
}

void add_to_usage(int who, Body& body, std::int32_t caller, Bytes& data) {
  if (who == RUSAGE_CHILDREN) return;
  raise_maxrss(data, peak_kib_of(body));
  const ShownCpuTime more = account_of(body, who == RUSAGE_THREAD ? caller : 0).shown;
  change_record<rusage>(data, [&](rusage& usage) {
    add_to(usage.ru_utime, &timeval::tv_usec, 1'000'000, more.user);
    add_to(usage.ru_stime, &timeval::tv_usec, 1'000'000, more.system);
  });
}

void add_to_times(Body& body, Bytes& data) {
  const ShownCpuTime more = body.cpu.process(body).shown;
  change_record<tms>(data, [&](tms& t) {
    t.tms_utime += static_cast<clock_t>(more.user / clock_tick());
    t.tms_stime += static_cast<clock_t>(more.system / clock_tick());
  });
}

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

std::uint64_t peak_kib_of(const Body& body) {
  const auto status = ProcStatus::read(body.pid);
  return status ? status->decimal("VmHWM").value_or(0) : 0;
}

void add_body_cpu(const CallRequest& request, const CallReply& reply, Body& body,
                  std::int32_t caller, Bytes& data) {
  if (reply.pieces.empty()) return;
  const auto which = static_cast<int>(request.arguments[0]);
  switch (request.number) {
    case SYS_clock_gettime:
      return add_to_clock(which, body, caller, data);
    case SYS_getrusage:
      return add_to_usage(which, body, caller, data);
    case SYS_times:
      return add_to_times(body, data);
    default:
      return;
  }
}

}  // namespace drover
