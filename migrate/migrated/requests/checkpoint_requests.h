// Local requests about checkpoints.
#pragma once

#include <cstddef>

#include "common/cpu/profile.h"
#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "migrate/migrated/checkpoints/checkpoints.h"
#include "migrate/migrated/checkpoints/watch_starts.h"
#include "migrate/migrated/requests/permissions.h"

namespace drover {

class CheckpointRequests {
 public:
  /// All outlive this.
  CheckpointRequests(const NodeContext& context, const Permissions& permissions,
                     CheckpointedJobs& checkpointed, Checkpoints& checkpoints, Journal& journal)
      : context_(context),
        permissions_(permissions),
        checkpointed_(checkpointed),
        checkpoints_(checkpoints),
        journal_(journal) {}

  Result<LocalServer::Replies> prepare(const PeerCredentials& who,
                                       const local::PrepareCheckpoints& request);
  /// Answers when the checkpoint is on disk.
  void checkpoint(const PeerCredentials& who, const local::CheckpointJob& request,
                  LocalServer::Answer answer);

  /// For a registration with checkpoints: before the process becomes a job, and after.
  Status check_plan(const ProcessStatus& process, const local::RegisterJob& request);
  void add(const Job& job, pid_t mosrun, const local::RegisterJob& request, const JobCpu& cpu);
  /// Answers any registration; one with checkpoints only when the job's files are watched.
  void answer_registration(const PeerCredentials& who, const local::RegisterJob& request,
                           Result<LocalServer::Replies> replies, LocalServer::Answer answer);

  static constexpr std::size_t kLargestPlan = 16 * 1024;
  static constexpr std::chrono::milliseconds kLongestInterval = std::chrono::years(1);
  /// Whether the process belongs to a job with checkpoints.
  bool covers(pid_t pid) const { return checkpointed_.of_process(pid) != nullptr; }

 private:
  const NodeContext& context_;
  const Permissions& permissions_;
  CheckpointedJobs& checkpointed_;
  Checkpoints& checkpoints_;
  Journal& journal_;
  WatchStarts watch_starts_{context_};
};

}  // namespace drover
