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

namespace drover {

class JobRequests {
 public:
  /// All outlive this.
  JobRequests(const NodeContext& context, const Permissions& permissions, JobRegistry& jobs,
              DescendantWatch& descendants, Moves& moves, JobStarts& starts, JobEnds& ends,
              JobResolver& resolver, CheckpointRequests& checkpoints)
      : context_(context),
        permissions_(permissions),
        jobs_(jobs),
        descendants_(descendants),
        moves_(moves),
        starts_(starts),
        ends_(ends),
        resolver_(resolver),
        checkpoints_(checkpoints) {}
  JobRequests(const JobRequests&) = delete;
  JobRequests& operator=(const JobRequests&) = delete;

  /// Makes the caller a job. mosrun speaks of itself: the socket says which process it is.
  Result<LocalServer::Replies> register_job(const PeerCredentials& who,
                                            const local::RegisterJob& request);
  /// Answers when the move has ended. A process that is of no job is waited for if it may yet
  /// register, and is otherwise adopted, unless it is loadd that asks.
  void migrate_job(const PeerCredentials& who, const local::MigrateJob& request,
                   LocalServer::Answer answer);
  /// Sets whether the job may be moved automatically.
  Result<LocalServer::Replies> cancel_move(const PeerCredentials& who, pid_t pid);
  Result<LocalServer::Replies> lock_job(const PeerCredentials& who, const local::LockJob& request);

 private:
  Result<JobOptions> options_of(const local::RegisterJob& request) const;

  const NodeContext& context_;
  const Permissions& permissions_;
  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  Moves& moves_;
  JobStarts& starts_;
  JobEnds& ends_;
  JobResolver& resolver_;
  CheckpointRequests& checkpoints_;
};

}  // namespace drover
