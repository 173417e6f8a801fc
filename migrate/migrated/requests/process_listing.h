// The local request for the processes that a job has had, for its timeline.
#pragma once

#include <memory>

#include "common/local/local.pb.h"
#include "common/local/server.h"
#include "common/result.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/lifecycle/job_ends.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/job_reports.h"
#include "migrate/migrated/requests/permissions.h"

namespace drover {

class ProcessListing {
 public:
  /// All outlive this.
  ProcessListing(const DaemonSettings& settings, const Permissions& permissions, JobRegistry& jobs,
                 DescendantWatch& descendants, const Moves& moves, JobEnds& ends,
                 JobReports& reports)
      : settings_(settings),
        permissions_(permissions),
        jobs_(jobs),
        descendants_(descendants),
        moves_(moves),
        ends_(ends),
        reports_(reports) {}
  ProcessListing(const ProcessListing&) = delete;
  ProcessListing& operator=(const ProcessListing&) = delete;

  /// The answer about a job that has ended waits for the deputies of its dead processes: a parent
  /// hears of a process's end before this daemon hears from the deputy whether it was lost.
  void list_processes(const PeerCredentials& who, const local::ListProcesses& request,
                      LocalServer::Answer answer);

 private:
  void list_when_heard(const PeerCredentials& who, const local::ListProcesses& request,
                       LocalServer::Answer answer, EventLoop::Clock::time_point deadline);
  Result<LocalServer::Replies> list_now(const PeerCredentials& who,
                                        const local::ListProcesses& request);
  std::shared_ptr<const JobRoot> root_meant(const PeerCredentials& who,
                                            const local::ListProcesses& request);

  const DaemonSettings& settings_;
  const Permissions& permissions_;
  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  const Moves& moves_;
  JobEnds& ends_;
  JobReports& reports_;
};

}  // namespace drover
