// Local requests that change a job: to make one, to move it, to keep it from automatic moves.
#pragma once

#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "common/result.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/lifecycle/job_ends.h"
#include "migrate/migrated/lifecycle/job_resolver.h"
#include "migrate/migrated/lifecycle/job_starts.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/checkpoint_requests.h"
#include "migrate/migrated/requests/permissions.h"
#include "migrate/migrated/tasks/job_tasks.h"

namespace drover {

class JobRequests {
 public:
  /// All outlive this.
  JobRequests(const NodeContext& context, const Permissions& permissions, JobRegistry& jobs,
              DescendantWatch& descendants, Moves& moves, JobStarts& starts, JobEnds& ends,
              JobResolver& resolver, CheckpointRequests& checkpoints, JobTasks& tasks)
      : context_(context),
        permissions_(permissions),
        jobs_(jobs),
        descendants_(descendants),
        moves_(moves),
        starts_(starts),
        ends_(ends),
        resolver_(resolver),
        checkpoints_(checkpoints),
        tasks_(tasks) {}
  JobRequests(const JobRequests&) = delete;
  JobRequests& operator=(const JobRequests&) = delete;

  /// Makes the caller a job. mosrun speaks of itself: the socket says which process it is.
  void register_job(const PeerCredentials& who, const local::RegisterJob& request,
                    LocalServer::Answer answer);
  /// Answers when the move has ended. Unless it is loadd that asks, the program of what may still
  /// be mosrun is waited for, and a process of no job is adopted. A task is discarded first.
  void migrate_job(const PeerCredentials& who, const local::MigrateJob& request,
                   LocalServer::Answer answer);
  /// Sets whether the job may be moved automatically.
  Result<LocalServer::Replies> cancel_move(const PeerCredentials& who, pid_t pid);
  Result<LocalServer::Replies> lock_job(const PeerCredentials& who, const local::LockJob& request);

 private:
  Result<LocalServer::Replies> make_job(const PeerCredentials& who,
                                        const local::RegisterJob& request);
  Result<JobOptions> options_of(const local::RegisterJob& request) const;
  Result<Why> add_task_options(const local::RegisterJob& request, const ProcessStatus& process,
                               JobOptions& options) const;
  void start(Job& job, const local::RegisterJob& request, bool had_tasks);
  void migrate_task(const PeerCredentials& who, const local::MigrateJob& request,
                    LocalServer::Answer answer);

  const NodeContext& context_;
  const Permissions& permissions_;
  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  Moves& moves_;
  JobStarts& starts_;
  JobEnds& ends_;
  JobResolver& resolver_;
  CheckpointRequests& checkpoints_;
  JobTasks& tasks_;
};

}  // namespace drover
