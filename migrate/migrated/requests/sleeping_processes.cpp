#include "migrate/migrated/requests/sleeping_processes.h"

#include "common/clock.h"
#include "common/process/time/cpu_time.h"
#include "migrate/migrated/requests/slow_files.h"

namespace drover {

Result<ProcessStatus> SleepingProcesses::read(pid_t pid) {
  constexpr std::chrono::seconds kRememberedFor{30};
  if (const auto now = std::chrono::steady_clock::now(); now - cleared_at_ > kRememberedFor) {
    sleepers_.clear();
    cleared_at_ = now;
  }
  const std::int64_t runtime_ns = now_ns(process_cpu_clock(pid, CpuClock::kRuntime));
  if (const auto known = sleepers_.find(pid); known != sleepers_.end()) {
    if (known->second.runtime_ns == runtime_ns) return known->second.process;
    sleepers_.erase(known);
  }
  DROVER_TRY(ProcessStatus process, read_process(pid));
  const bool sleeps = process.state == 'S' || process.state == 't';
  if (sleeps && runtime_ns > 0) sleepers_[pid] = {runtime_ns, process};
  return process;
}

Transfers SleepingProcesses::transfers(pid_t pid) {
  const auto known = sleepers_.find(pid);
  if (known == sleepers_.end()) return transfers_of(pid);
  std::optional<Transfers>& kept = known->second.transfers;
  if (!kept) kept = transfers_of(pid);
  return *kept;
}

std::string SleepingProcesses::slow_file(pid_t pid, const Transfers& transfers) {
  const auto known = sleepers_.find(pid);
  if (known == sleepers_.end()) return find_slow_file(pid, transfers);
  std::optional<std::string>& kept = known->second.slow_file;
  if (!kept) kept = find_slow_file(pid, transfers);
  return *kept;
}

}  // namespace drover
