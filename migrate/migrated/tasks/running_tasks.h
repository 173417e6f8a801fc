// The tasks that taskd has started and not yet ended, and what listings, reports and metrics keep
// of them. A build makes hundreds in a second, so nothing is written to disk.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/moves/move_messages.h"
#include "migrate/migrated/node/drain_waiters.h"
#include "migrate/tasks/control.pb.h"

namespace drover {

class RunningTasks {
 public:
  /// Both outlive this.
  RunningTasks(JobRegistry& jobs, Journal& journal) : jobs_(jobs), journal_(journal) {}

  void take(const tasks::control::Task& event);
  void take(const tasks::control::SecondRun& event);
  void take(const tasks::control::Declined& event);
  void take(const tasks::control::TaskUse& event);
  /// taskd has gone.
  void discard_all();

  bool contains(pid_t pid) const { return running_.contains(pid); }
  /// Null if the process is no task, or its node has not told yet.
  const local::TaskUse* use_of(pid_t pid) const;
  std::map<std::string, std::uint32_t> by_node() const;
  void add_to(Remaining& remaining) const;

  /// Of the reason for a discard, which is remembered for thousands of processes.
  static constexpr std::size_t kMostReasonBytes = 200;

 private:
  struct Running {
    local::TaskRun run;
    std::uint64_t member = 0;  // its number in the lineage, or 0
    std::shared_ptr<const Job> job;
    std::shared_ptr<JobRoot> shell_command;
    std::optional<local::TaskUse> use;
  };

  /// A task that has failed, and runs again. Its job may end with that run.
  struct Repeated {
    std::shared_ptr<const Job> job;
    std::string command;
    JobStderr terminal;
  };

  void await_second_run(const tasks::control::Task& event, const std::shared_ptr<const Job>& job);
  void started(const tasks::control::Task& event);
  void ended(const tasks::control::Task& event);

  JobRegistry& jobs_;
  Journal& journal_;
  std::map<pid_t, Running> running_;
  std::map<pid_t, Repeated> repeated_;
};

}  // namespace drover
