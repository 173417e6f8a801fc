#include "migrate/deputy/stopping/loader_wait.h"

#include <chrono>
#include <thread>

#include "common/process/proc_stat.h"
#include "common/process/time/cpu_time.h"
#include "common/text.h"

namespace drover {
namespace {

/// Its size without data and stack (proc_pid_statm(5)).
std::uint64_t pages_of_code(pid_t pid) {
  constexpr std::size_t kSize = 0, kData = 5;
  const std::string statm = read_kernel_text("/proc/" + std::to_string(pid) + "/statm");
  const auto fields = split_words(statm);
  if (fields.size() <= kData) return 0;
  return parse_number(fields[kSize]).value_or(0) - parse_number(fields[kData]).value_or(0);
}

}  // namespace

void await_loader(pid_t pid) {
  constexpr std::uint64_t kForOneLibraryNs = 500'000, kForAllLibrariesNs = 30'000'000;
  constexpr std::chrono::milliseconds kBetweenLooks{2}, kLongest{200};
  const auto deadline = std::chrono::steady_clock::now() + kLongest;
  std::uint64_t pages = 0, mapped_at_ns = 0;
  while (std::chrono::steady_clock::now() < deadline) {
    const auto used = cpu_time_of_process(pid);
    const auto stat = ProcStat::read(pid);
    if (!used || !stat || stat->state() != 'R' || used->runtime > kForAllLibrariesNs) return;
    if (const std::uint64_t now = pages_of_code(pid); std::exchange(pages, now) != now)
      mapped_at_ns = used->runtime;
    if (used->runtime > mapped_at_ns + kForOneLibraryNs) return;
    std::this_thread::sleep_for(kBetweenLooks);
  }
}

bool StartWatch::is_over() {
  constexpr std::chrono::seconds kStart{1};
  constexpr std::uint64_t kForkedWithoutExec = 0x40;  // PF_FORKNOEXEC of linux/sched.h
  const auto stat = ProcStat::read(pid_);
  if (!stat || stat->state() == 'Z' || ((*stat)[ProcStat::kFlags] & kForkedWithoutExec) != 0)
    return true;
  const auto now = std::chrono::steady_clock::now();
  const auto used = cpu_time_of_process(pid_);
  if (!used || std::chrono::nanoseconds(used->runtime) >= kStart) return true;
  if (std::exchange(used_ns_, used->runtime) != used->runtime) has_run_ = now;
  return now - has_run_ >= kStart;
}

}  // namespace drover
