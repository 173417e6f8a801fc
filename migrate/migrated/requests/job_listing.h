// Local requests that ask about jobs as they are now.
#pragma once

#include <sys/types.h>

#include <optional>
#include <vector>

#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "common/process/arguments.h"
#include "common/result.h"
#include "migrate/migrated/checkpoints/checkpointed_jobs.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/lifecycle/job_resolver.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/moves/returns.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/adopt_candidates.h"
#include "migrate/migrated/requests/permissions.h"
#include "migrate/migrated/requests/sleeping_processes.h"
#include "migrate/migrated/tasks/job_tasks.h"
#include "migrate/process_status.h"

namespace drover {

class JobListing {
 public:
  /// All outlive this.
  JobListing(const DaemonSettings& settings, const Permissions& permissions, JobRegistry& jobs,
             DescendantWatch& descendants, const Moves& moves, const Returns& returns,
             const JobResolver& resolver, const CheckpointedJobs& checkpointed,
             const JobTasks& tasks)
      : settings_(settings),
        permissions_(permissions),
        jobs_(jobs),
        descendants_(descendants),
        moves_(moves),
        returns_(returns),
        resolver_(resolver),
        checkpointed_(checkpointed),
        tasks_(tasks) {}

  /// The jobs that they may see. Their records keep the command and CPU time that were read for it.
  Result<LocalServer::Replies> list_jobs(const PeerCredentials& who,
                                         const local::ListJobs& request);
  /// One process, with the reasons why it cannot move.
  Result<LocalServer::Replies> job_details(const PeerCredentials& who, pid_t pid);
  /// Answers when a job has started a process since the count in the request.
  void await_start(const PeerCredentials& who, const local::AwaitStart& request,
                   LocalServer::Answer answer);
  /// Answers when a job has executed one of the programs in the request.
  void await_exec(const PeerCredentials& who, const local::AwaitExec& request,
                  LocalServer::Answer answer);

 private:
  std::optional<local::Job> describe_member(pid_t pid) const;
  local::Job describe(const Job& job) const;
  local::Job describe(const Job& job, const ProcessStatus* process) const;
  std::uint64_t script_of(const ProcessStatus& process) const;
  void describe_task(const ProcessStatus& process, local::Job& out) const;
  std::vector<local::Job> without_record(const PeerCredentials& who, bool adopting);

  const DaemonSettings& settings_;
  const Permissions& permissions_;
  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  const Moves& moves_;
  const Returns& returns_;
  const JobResolver& resolver_;
  const CheckpointedJobs& checkpointed_;
  const JobTasks& tasks_;
  AdoptCandidates candidates_;
  mutable SleepingProcesses sleepers_;
  /// The loop waits no longer than this for a process whose address space is locked.
  mutable ArgumentReader arguments_{"/proc", std::chrono::milliseconds(10)};
};

}  // namespace drover
