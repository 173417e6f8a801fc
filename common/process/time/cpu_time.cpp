#include "common/process/time/cpu_time.h"

#include <unistd.h>

#include <algorithm>
#include <string>

#include "common/clock.h"
#include "common/kernel_file.h"
#include "common/process/proc_stat.h"
#include "common/signal_set.h"

namespace drover {
namespace {

constexpr std::uint64_t kSecond = 1'000'000'000;

std::uint64_t difference(std::uint64_t a, std::uint64_t b) { return a > b ? a - b : 0; }

Result<std::uint64_t> read_clock_of(pid_t pid, CpuClock clock) {
  timespec t{};
  if (clock_gettime(process_cpu_clock(pid, clock), &t) != 0) {
    return errno_error("read the CPU clock of process " + std::to_string(pid));
  }
  return static_cast<std::uint64_t>(in_ns(t));
}

}  // namespace

CpuTime& CpuTime::operator+=(const CpuTime& other) {
  runtime += other.runtime;
  user += other.user;
  system += other.system;
  return *this;
}

CpuTime operator+(CpuTime a, const CpuTime& b) { return a += b; }

CpuTime operator-(const CpuTime& a, const CpuTime& b) {
  return {difference(a.runtime, b.runtime), difference(a.user, b.user),
          difference(a.system, b.system)};
}

CpuTime later(const CpuTime& a, const CpuTime& b) {
  return {std::max(a.runtime, b.runtime), std::max(a.user, b.user), std::max(a.system, b.system)};
}

std::uint64_t reading(const CpuTime& used, CpuClock clock) {
  switch (clock) {
    case CpuClock::kProf:
      return used.user + used.system;
    case CpuClock::kVirtual:
      return used.user;
    case CpuClock::kRuntime:
      return used.runtime;
  }
  return 0;
}

clockid_t process_cpu_clock(pid_t pid, CpuClock clock) {
  return static_cast<clockid_t>(~static_cast<unsigned>(pid) << 3 | static_cast<unsigned>(clock));
}

std::uint64_t cpu_tick() {
  static const std::uint64_t tick = [] {
    timespec resolution{0, 4'000'000};
    clock_getres(process_cpu_clock(0, CpuClock::kProf), &resolution);
    return static_cast<std::uint64_t>(in_ns(resolution));
  }();
  return tick;
}

Result<CpuTime> cpu_time_of_process(pid_t pid) {
  CpuTime used;
  DROVER_TRY(used.runtime, read_clock_of(pid, CpuClock::kRuntime));
  DROVER_TRY(used.user, read_clock_of(pid, CpuClock::kVirtual));
  DROVER_TRY(const std::uint64_t both, read_clock_of(pid, CpuClock::kProf));
  used.system = difference(both, used.user);
  return used;
}

Result<CpuTime> cpu_time_of_thread(pid_t pid, pid_t tid) {
  const std::string tasks = "/proc/" + std::to_string(pid) + "/task";
  DROVER_TRY(const ProcStat stat, ProcStat::read(tid, tasks));
  CpuTime used;
  used.user = stat.nanoseconds(ProcStat::kUserTicks);
  used.system = stat.nanoseconds(ProcStat::kSystemTicks);
  const auto runtime =
      read_kernel_number(tasks + "/" + std::to_string(tid) + "/schedstat").value_or(0);
  used.runtime = runtime != 0 ? runtime : used.user + used.system;
  return used;
}

CpuAlarm::~CpuAlarm() {
  for (const auto& timer : timers_) {
    if (timer) timer_delete(*timer);
  }
}

Status CpuAlarm::set(CpuClock clock, std::optional<std::uint64_t> at_ns) {
  const auto index = static_cast<std::size_t>(clock);
  auto& timer = timers_.at(index);
  auto& set = set_.at(index);
  if (!at_ns && !set) return {};
  if (!timer) {
    change_signal_mask(SIG_BLOCK, signal_set({signal()}));  // by default it would kill us
    sigevent event{};
    event.sigev_notify = SIGEV_SIGNAL;
    event.sigev_signo = signal();
    timer_t made{};
    if (timer_create(process_cpu_clock(pid_, clock), &event, &made) != 0) {
      // Of one that has ended.
      return errno == EINVAL ? Status{} : Status(errno_error("create a CPU timer"));
    }
    timer = made;
  }
  set = at_ns;
  const std::uint64_t at = at_ns ? std::max<std::uint64_t>(*at_ns, 1) : 0;
  itimerspec when{};
  when.it_value.tv_sec = static_cast<time_t>(at / kSecond);
  when.it_value.tv_nsec = static_cast<long>(at % kSecond);
  if (timer_settime(*timer, TIMER_ABSTIME, &when, nullptr) != 0 && errno != ESRCH) {
    return errno_error("set a CPU timer");
  }
  return {};
}

}  // namespace drover
