#include "migrate/tasks/sandbox/task_threads.h"

#include <fmt/format.h>
#include <sys/syscall.h>

#include <algorithm>
#include <map>
#include <ranges>

#include "common/clock.h"
#include "common/process/proc_stat.h"
#include "common/text.h"
#include "migrate/tasks/sandbox/launcher.h"

namespace drover::tasks {
namespace {

/// `call`: the number and arguments of a sleeping thread's system call (proc_pid_syscall(5)).
bool has_timeout(const std::string& call) {
  const std::vector<std::string> words = split_words(call);
  const auto argument = [&](std::size_t index) {
    return index + 1 < words.size() && words[index + 1].starts_with("0x")
               ? parse_number(words[index + 1].substr(2), 16).value_or(0)
               : 0;
  };
  switch (words.empty() ? -1 : parse_number<int>(words[0]).value_or(-1)) {
    case SYS_nanosleep:
    case SYS_clock_nanosleep:
      return true;
    case SYS_poll:
      return static_cast<int>(argument(2)) >= 0;
    case SYS_epoll_wait:
    case SYS_epoll_pwait:
      return static_cast<int>(argument(3)) >= 0;
    case SYS_ppoll:
    case SYS_rt_sigtimedwait:
      return argument(2) != 0;
    case SYS_futex:
    case SYS_epoll_pwait2:
      return argument(3) != 0;
    case SYS_select:
    case SYS_pselect6:
      return argument(4) != 0;
    default:
      return false;
  }
}

void add_threads(pid_t process, wire::Sample& sample) {
  const std::string directory = fmt::format("{}/{}/task", kOwnProc, process);
  const auto threads = numbered_entries(directory);
  if (!threads) return sample.set_is_runnable(true);
  for (const pid_t thread : *threads) {
    if (sample.is_runnable() && sample.has_timed_wait()) return;
    const auto stat = ProcStat::read(thread, directory);
    if (!stat || (stat->state() != 'S' && stat->state() != 'Z'))
      sample.set_is_runnable(true);
    else if (has_timeout(read_kernel_text(fmt::format("{}/{}/syscall", directory, thread))))
      sample.set_has_timed_wait(true);
  }
}

}  // namespace

std::vector<pid_t> task_processes() {
  auto pids = numbered_entries(kOwnProc);
  if (!pids) return {};
  std::erase(*pids, 1);
  return *std::move(pids);
}

std::uint64_t reaped_cpu_ns() {
  rusage used{};
  ::getrusage(RUSAGE_CHILDREN, &used);
  const std::chrono::nanoseconds time =
      std::chrono::seconds(used.ru_utime.tv_sec + used.ru_stime.tv_sec) +
      std::chrono::microseconds(used.ru_utime.tv_usec + used.ru_stime.tv_usec);
  return time.count();
}

std::uint64_t reaped_system_ns() {
  rusage used{};
  ::getrusage(RUSAGE_CHILDREN, &used);
  const std::chrono::nanoseconds time =
      std::chrono::seconds(used.ru_stime.tv_sec) + std::chrono::microseconds(used.ru_stime.tv_usec);
  return time.count();
}

std::uint64_t reaped_peak_bytes() {
  rusage used{};
  ::getrusage(RUSAGE_CHILDREN, &used);
  return static_cast<std::uint64_t>(used.ru_maxrss) << 10;
}

wire::Sample sample_threads() {
  wire::Sample sample;
  sample.set_began_ns(now_ns(CLOCK_REALTIME));
  std::uint64_t cpu_ns = reaped_cpu_ns(), pages = 0;
  std::multimap<std::uint64_t, std::string> by_age;
  for (const pid_t pid : task_processes()) {
    const auto stat = ProcStat::read(pid, kOwnProc);
    if (!stat) continue;
    for (const auto ticks : {ProcStat::kUserTicks, ProcStat::kSystemTicks,
                             ProcStat::kChildrenUserTicks, ProcStat::kChildrenSystemTicks})
      cpu_ns += stat->nanoseconds(ticks);
    pages += (*stat)[ProcStat::kResidentPages];
    add_threads(pid, sample);
    if (stat->state() != 'Z') by_age.emplace((*stat)[ProcStat::kStartTicks], stat->command());
  }
  std::vector<std::string> programs;
  for (const auto& [ticks, name] : by_age | std::views::reverse)
    if (programs.size() < kMostProgramsOfTask && !std::ranges::contains(programs, name))
      programs.push_back(name);
  sample.mutable_programs()->Assign(programs.rbegin(), programs.rend());
  sample.set_cpu_ns(cpu_ns);
  sample.set_rss_bytes(pages * ::getpagesize());
  return sample;
}

}  // namespace drover::tasks
