// The jobs that were started with mosrun -C or -R, each as a whole: its first process and all that
// this has started. They are written down for the next migrated.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/event_loop.h"
#include "common/local/local.pb.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/records.h"

namespace drover {

struct CheckpointedJob {
  std::string id;  ///< of the Job of its first process, like the next two
  pid_t pid = 0;
  std::uint64_t start_ticks = 0;
  pid_t mosrun_pid = 0;  ///< which its user's shell knows it by
  uid_t uid = 0;
  local::CheckpointPlan plan;
  std::string masked_features;  ///< as in the manifest, like the next
  std::uint32_t cpu_level = 0;
  std::int64_t taken_ms = 0;  ///< of its last checkpoint, by the wall clock; 0: it has none
  std::string error;          ///< why the last attempt failed, or empty
  EventLoop::Clock::time_point due{};  ///< of the next one, if the plan has an interval
  /// What has kept it from a checkpoint since its last one, as a socket; or empty.
  std::string obstacle{};
};
using CheckpointedPtr = std::shared_ptr<CheckpointedJob>;

class CheckpointedJobs {
 public:
  /// All three outlive this.
  CheckpointedJobs(JobRegistry& jobs, DescendantWatch& descendants, RecordStore& records)
      : jobs_(jobs), descendants_(descendants), records_(records) {}

  /// Takes up those of the migrated before.
  void resume();
  /// Of one that has just registered. Inside another job, mosrun's process may have left orphans
  /// before, as the holder of its lock: they are no part of this one.
  void add(const CheckpointedPtr& job);
  /// Writes down what has changed.
  void keep(const CheckpointedPtr& job);
  /// Forgets those of which nothing runs any more.
  void sweep();

  const std::map<std::string, CheckpointedPtr>& all() const { return by_id_; }
  /// That which the processes below `root` belong to, or null. It asks nothing of the kernel.
  CheckpointedPtr of_root(const JobRoot& root) const;
  /// That of a process, which may also be the mosrun that waits for the job; or null.
  CheckpointedPtr of_process(pid_t pid) const;
  /// Whether a job of the user's with this directory runs. What is left of one counts, and so does
  /// a deputy that still writes for it.
  bool is_in_use(uid_t uid, const std::string& directory);

  /// Its living processes, parents before their children. Orphans come last.
  std::vector<ProcessStatus> processes(const CheckpointedJob& job);
  /// Kills the job that the process `lost` belongs to. All of it is stopped first, so that no
  /// parent acts on the end of a child, and no reader on that of a pipe.
  void end_after_loss(const Job& lost);

 private:
  bool runs(const CheckpointedJob& job);

  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  RecordStore& records_;
  std::map<std::string, CheckpointedPtr> by_id_;
};

}  // namespace drover
