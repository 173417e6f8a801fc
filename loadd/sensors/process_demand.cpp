#include "loadd/sensors/process_demand.h"

#include <algorithm>
#include <ctime>
#include <utility>

#include "common/clock.h"
#include "common/process/time/cpu_time.h"
#include "loadd/sensors/mos_acct_times.h"

namespace drover {
namespace {

// While we wait for a CPU between two questions, a process may run.
constexpr std::uint64_t kLookMayTakeNs = 100'000'000;
// The module mos_acct may come and go at any time.
constexpr std::uint64_t kLooksPerSearch = 10;
// Of the time: who wants a CPU for less has slept for most of it.
constexpr double kBusy = 0.5;

/// With the rights of this moment, which loadd gives up.
std::optional<KernelAccounting> module_of(const KernelFiles& files) {
  auto kernel = files.real() ? KernelAccounting::open() : Result<KernelAccounting>(Error{});
  return kernel ? std::optional(*std::move(kernel)) : std::nullopt;
}

/// How long the process has run since the last look, in nanoseconds. If it has not, nothing that is
/// counted of it has changed: the kernel adds the time that a thread has waited when it gets its
/// CPU.
std::uint64_t run_time(pid_t pid, SeenProcess& seen) {
  timespec time{};
  if (::clock_gettime(process_cpu_clock(pid, CpuClock::kRuntime), &time) != 0) return 0;
  const auto clock = static_cast<std::uint64_t>(in_ns(time));
  if (clock < seen.clock) {  // another process of the same number
    seen.counters.clear();
    seen.clock = 0;
  }
  return clock - std::exchange(seen.clock, clock);
}

}  // namespace

ProcessDemand::ProcessDemand(const KernelFiles& files)
    : files_(files), module_(module_of(files)), times_(proc_times(files)) {
  look_for_module();
}

CpuDemand ProcessDemand::look(const std::vector<pid_t>& pids, double passed_ns) {
  if (++looks_ % kLooksPerSearch == 0) look_for_module();
  CpuDemand sum;
  for (const pid_t pid : pids) {
    SeenProcess& seen = seen_[pid];
    if (!look_at(pid, seen)) {
      use(proc_times(files_));
      return look(pids, passed_ns);
    }
    if (static_cast<double>(seen.last.ran + seen.last.waited) < kBusy * passed_ns)
      seen.last.waited = 0;
    sum += seen.last;
  }
  std::erase_if(seen_, [&](const auto& entry) { return entry.second.look != looks_; });
  if (std::exchange(begun_, true)) return sum;
  for (auto& [pid, seen] : seen_) seen.last = {};
  return {};
}

void ProcessDemand::look_for_module() {
  if (!module_) return;
  const bool used = source() == "mos_acct";
  auto times = mos_acct_times(*module_);
  if (times.ok() == used) return;
  use(times ? *std::move(times) : proc_times(files_));
}

void ProcessDemand::use(std::unique_ptr<ProcessTimes> times) {
  times_ = std::move(times);
  seen_.clear();
  begun_ = false;
}

CpuDemand ProcessDemand::part_of(const std::vector<pid_t>& pids) const {
  CpuDemand sum;
  for (const pid_t pid : pids)
    if (const auto seen = seen_.find(pid); seen != seen_.end()) sum += seen->second.last;
  return sum;
}

bool ProcessDemand::look_at(pid_t pid, SeenProcess& seen) {
  seen.look = looks_;
  seen.last = {};
  if (!files_.real()) return times_->look(pid, seen);
  const std::uint64_t ran = run_time(pid, seen);
  if (ran == 0) return true;
  const bool told = times_->look(pid, seen);
  // A thread that is just ending may be counted twice, with all that it ever did.
  if (seen.last.ran > 2 * ran + kLookMayTakeNs) seen.last = {};
  return told;
}

}  // namespace drover
