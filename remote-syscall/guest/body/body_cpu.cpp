#include "remote-syscall/guest/body/body_cpu.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>

#include <algorithm>

#include "common/process/proc_status.h"
#include "common/records.h"
#include "remote-syscall/cpu_answers.h"
#include "remote-syscall/cpu_clock_id.h"
#include "remote-syscall/guest/body/body.h"

namespace drover {
namespace {

/// Adds to a kernel's structure of seconds and another part, of which `units` make a second.
template <class Time>
void add_to(Time& time, long Time::*part, std::int64_t units, std::uint64_t ns) {
  const auto more = static_cast<std::int64_t>(ns);
  time.tv_sec += more / std::nano::den;
  time.*part += more % std::nano::den / (std::nano::den / units);
  if (time.*part < units) return;
  time.*part -= units;
  ++time.tv_sec;
}

const CpuAccount& account_of(Body& body, std::int32_t thread) {
  return thread == 0 ? body.cpu.process(body) : body.cpu.thread(body, thread);
}

void add_to_clock(clockid_t id, Body& body, std::int32_t caller, Bytes& data) {
  const auto clock = own_cpu_clock(id, body.home_pid, caller);
  if (!clock) return;
  const std::uint64_t more = reading(account_of(body, clock->thread).used, clock->clock);
  change_record<timespec>(
      data, [&](timespec& t) { add_to(t, &timespec::tv_nsec, std::nano::den, more); });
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

}  // namespace

void BodyCpu::Entry::take(const CpuTime& here) {
  account.used = later(account.used, carried + (here - before));
  account.shown.show(account.used);
}

BodyCpu::BodyCpu(const Body& body, const CpuAccount& process, const CpuAccounts& threads) {
  process_ = {process.used, {}, process};
  if (const auto used = cpu_time_of_process(body.pid)) process_.before = *used;
  for (const BodyThread& thread : body.threads) {
    Entry& entry = threads_[thread.home_tid];
    if (const auto known = threads.find(thread.home_tid); known != threads.end()) {
      entry = {known->second.used, {}, known->second};
    }
    if (const auto used = cpu_time_of_thread(body.pid, thread.tid)) entry.before = *used;
  }
}

const CpuAccount& BodyCpu::process(const Body& body) {
  if (const auto used = cpu_time_of_process(body.pid)) process_.take(*used);
  return process_.account;
}

// One that it has made since has used nothing before.
const CpuAccount& BodyCpu::thread(const Body& body, std::int32_t home_tid) {
  Entry& entry = threads_[home_tid];
  const auto thread = std::ranges::find(body.threads, home_tid, &BodyThread::home_tid);
  if (thread != body.threads.end()) {
    if (const auto used = cpu_time_of_thread(body.pid, thread->tid)) entry.take(*used);
  }
  return entry.account;
}

CpuAccounts BodyCpu::threads(const Body& body) {
  CpuAccounts all;
  for (const BodyThread& one : body.threads) all[one.home_tid] = thread(body, one.home_tid);
  return all;
}

std::uint64_t BodyCpu::on_own_clock(CpuClock clock, std::uint64_t reading_ns) const {
  const std::uint64_t carried = reading(process_.carried, clock);
  return reading(process_.before, clock) + (reading_ns > carried ? reading_ns - carried : 0);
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
