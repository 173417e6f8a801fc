// Keeps the usage of whole jobs up to date, for mosstat --last, and tells a user at a terminal when
// a job crowds home and cannot leave, or is only as wide as home.
#pragma once

#include "common/event_loop.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/peak_memory.h"
#include "migrate/migrated/requests/process_reasons.h"
#include "migrate/migrated/requests/sleeping_processes.h"

namespace drover {

class JobReports {
 public:
  static constexpr std::chrono::milliseconds kPeriod{500};
  static constexpr std::chrono::seconds kStuckBeforeNotice{10};

  /// All three outlive this.
  JobReports(EventLoop& loop, const DaemonSettings& settings, JobRegistry& jobs);

  /// What loadd has told. Without it, a job that has been away gets no estimate.
  Status take(const local::TellPlacement& placement);
  local::JobReport report(const JobRoot& root);

 private:
  struct Examined {
    const Lineage::Member* member;
    JobUsage::Process process;
  };

  void sample();
  std::vector<Examined> examine_all();
  JobUsage::Process examine(const ProcessStatus& status, const Lineage::Member& member) const;
  ClusterLoad load_with(const std::vector<Examined>& processes) const;
  void give_notice(JobRoot& root, const std::string& words) const;

  const DaemonSettings& settings_;
  JobRegistry& jobs_;
  local::TellPlacement& placement_ = jobs_.placement();
  EventLoop::Clock::time_point
      told_at_{};  // or when there last were no jobs, and so nothing to tell
  ProcessReasons reasons_{settings_, jobs_};
  PeakMemory peaks_;
  SleepingProcesses sleepers_;
  EventLoop::Hold timer_;
};

}  // namespace drover
