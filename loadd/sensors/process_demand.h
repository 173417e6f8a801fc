// How many threads want a CPU, found by looking at the processes.
#pragma once

#include <sys/types.h>

#include <memory>
#include <optional>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "kmod/client/kernel_accounting.h"
#include "loadd/sensors/process_times.h"

namespace drover {

/// Remembers the processes that it is asked for, and says what they did since it was asked last.
class ProcessDemand {
 public:
  explicit ProcessDemand(const KernelFiles& files);
  ProcessDemand(const ProcessDemand&) = delete;
  ProcessDemand& operator=(const ProcessDemand&) = delete;

  /// Looks at these processes, which replaces what was known of others. Gives their sum since the
  /// last look, `passed_ns` ago; of processes that are new since then, all. The first look only
  /// begins. A process that slept for most of the time has had what it wanted: that it waited
  /// first, as for others' quota, is no load.
  CpuDemand look(const std::vector<pid_t>& pids, double passed_ns);
  /// The part that some of them had in it.
  CpuDemand part_of(const std::vector<pid_t>& pids) const;
  std::string_view source() const { return times_->name(); }

 private:
  void look_for_module();
  void use(std::unique_ptr<ProcessTimes> times);
  bool look_at(pid_t pid, SeenProcess& seen);

  const KernelFiles& files_;
  std::optional<KernelAccounting> module_;  // may be loaded later
  std::unique_ptr<ProcessTimes> times_;
  std::unordered_map<pid_t, SeenProcess> seen_;
  std::uint64_t looks_ = 0;
  bool begun_ = false;
};

}  // namespace drover
