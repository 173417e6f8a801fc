// The start of a job: mosrun registers, executes the program, and that is moved to where it was
// asked to run (mosrun -r, -b). If it runs as a task instead, it is moved only after a discard.
#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <string>

#include "common/event_loop.h"
#include "migrate/migrated/jobs/awaited_jobs.h"
#include "migrate/migrated/jobs/exec_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/tasks/job_tasks.h"

namespace drover {

class JobStarts {
 public:
  /// All outlive this.
  JobStarts(EventLoop& loop, JobRegistry& jobs, Moves& moves, JobTasks& tasks,
            const ExecWatch& execs)
      : loop_(loop), jobs_(jobs), moves_(moves), tasks_(tasks), execs_(execs), awaited_(loop) {}
  JobStarts(const JobStarts&) = delete;
  JobStarts& operator=(const JobStarts&) = delete;

  /// The job is to be moved to `target` once its program runs. That is written down.
  void start_on(Job& job, const std::string& target);
  /// The job has been restored, and runs when the connection of its `mosrun` closes.
  void runs_when_closed(const Job& job, pid_t mosrun) { restored_[mosrun] = job.pid; }
  /// The process is mosrun, which has just registered and executes its program next.
  void has_registered(pid_t pid) { registered_[pid] = EventLoop::Clock::now(); }
  /// Whether it still is, and is expected to execute its program at any moment.
  bool is_about_to_exec(pid_t pid) const;
  /// A local connection of `pid` has closed: if it was mosrun's, by the exec that starts the
  /// program (the socket is close-on-exec), or by its end.
  void program_started(pid_t pid);
  /// Calls `then` once: after program_started(pid), or after AwaitedJobs::kPatience.
  void await_program(pid_t pid, std::function<void()> then);
  /// Takes up a job of the previous migrated, if its first move is still to come.
  void resume(const Job& job);
  /// The process has ended: a first move that is still to come is not made.
  void cancel(pid_t pid);

 private:
  void start_when_worth_it(pid_t pid, EventLoop::Clock::time_point started);
  void start_where_asked(pid_t pid, MoveTiming timing);

  EventLoop& loop_;
  JobRegistry& jobs_;
  Moves& moves_;
  JobTasks& tasks_;
  const ExecWatch& execs_;
  AwaitedJobs awaited_;
  std::map<pid_t, std::string> targets_;     // of first moves that are still to come
  std::map<pid_t, pid_t> restored_;          // by their mosrun
  std::map<pid_t, EventLoop::Hold> timers_;  // of those that are not made at once
  std::map<pid_t, EventLoop::Clock::time_point> registered_;  // until their connection closes
};

}  // namespace drover
