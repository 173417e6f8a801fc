// Keeps the usage of whole jobs up to date, for mosstat --last, and tells a user at a terminal when
// a job crowds home and cannot leave.
#pragma once

#include "common/event_loop.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/sleeping_processes.h"

namespace drover {

class JobReports {
 public:
  static constexpr std::chrono::milliseconds kPeriod{500};
  static constexpr std::chrono::seconds kStuckBeforeNotice{10};

  /// All three outlive this.
  JobReports(EventLoop& loop, const DaemonSettings& settings, JobRegistry& jobs);

  /// What loadd has told. Without it, all CPUs count as equal, and no reasons are known.
  Status take(const local::TellPlacement& placement);
  local::JobReport report(const JobRoot& root);

 private:
  void sample();
  std::string why_it_stays(const ProcessStatus& process, const Job* own) const;
  void give_notice(JobRoot& root) const;

  const DaemonSettings& settings_;
  JobRegistry& jobs_;
  local::TellPlacement placement_;
  SleepingProcesses sleepers_;
  EventLoop::Hold timer_;
};

}  // namespace drover
