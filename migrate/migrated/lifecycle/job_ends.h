// The end of a job: its process is watched (pidfd_open(2)), and its record goes when all is over.
#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <string>

#include "common/event_loop.h"
#include "common/process/pidfd.h"
#include "common/result.h"
#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/jobs/awaited_jobs.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/lifecycle/job_starts.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/moves/returns.h"

namespace drover {

class JobEnds {
 public:
  /// All outlive this.
  JobEnds(EventLoop& loop, JobRegistry& jobs, Moves& moves, Returns& returns, Journal& journal,
          JobStarts& starts)
      : loop_(loop),
        jobs_(jobs),
        moves_(moves),
        returns_(returns),
        journal_(journal),
        starts_(starts),
        awaited_(loop) {}
  JobEnds(const JobEnds&) = delete;
  JobEnds& operator=(const JobEnds&) = delete;

  /// Watches the process of a record, and gives the record, or the error, back. A record whose
  /// process cannot be watched (a thread, say, or one that has just ended) would stay for ever:
  /// that is an error, and the record goes unless the job is away or has a deputy.
  Result<JobPtr> watched(Result<JobPtr> job);
  /// Watches a job of the previous migrated. If its process has gone, the record stays until
  /// end_if_over().
  void resume(const JobPtr& job);

  /// A record goes when its process has ended and its deputy, which may still have the last word
  /// about it, has gone. To be called when a deputy has.
  void end_if_over(const JobPtr& job);
  /// Calls `then` once: when the record of `pid` has gone that way, or after
  /// AwaitedJobs::kPatience.
  void await_end(pid_t pid, std::function<void()> then);
  /// For a process that was adopted for one move: if that has failed, or led nowhere, it is no job
  /// any more.
  void disown_if_unmoved(const JobPtr& job);

 private:
  struct JobWatch {
    Pidfd pidfd;
    EventLoop::Hold watch;  // before the pidfd goes
    bool ended = false;
  };

  Status watch_job(const JobPtr& job);
  void process_ended(const std::string& id);

  EventLoop& loop_;
  JobRegistry& jobs_;
  Moves& moves_;
  Returns& returns_;
  Journal& journal_;
  JobStarts& starts_;
  AwaitedJobs awaited_;                      // questions that wait for the last word of a deputy
  std::map<std::string, JobWatch> watches_;  // by job
};

}  // namespace drover
