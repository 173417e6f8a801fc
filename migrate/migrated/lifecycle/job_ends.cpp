#include "migrate/migrated/lifecycle/job_ends.h"

#include <cerrno>
#include <cstdint>
#include <utility>

#include "common/log.h"
#include "migrate/process_status.h"

namespace drover {

Result<JobPtr> JobEnds::watched(Result<JobPtr> job) {
  if (!job) return job;
  const Status watched = watch_job(*job);
  if (watched) return job;
  const std::string& id = (*job)->id;
  if ((*job)->state == JobState::kHome && !moves_.has_deputy(id))
    jobs_.end(id, EventLoop::Clock::now());
  return watched.error();
}

void JobEnds::resume(const JobPtr& job) {
  const Status watched = watch_job(job);
  if (!watched && watched.error().code == ESRCH)
    watches_[job->id].ended = true;
  else if (!watched)
    log_error("job {}: cannot watch for its exit: {}", job->pid, watched.error().message());
}

void JobEnds::end_if_over(const JobPtr& job) {
  const auto watch = watches_.find(job->id);
  if (watch == watches_.end() || !watch->second.ended || moves_.has_deputy(job->id)) return;
  watches_.erase(watch);
  returns_.forget(*job);
  moves_.fail(*job, process_gone("has exited"));
  journal_.ended(*job);
  jobs_.end(job->id, EventLoop::Clock::now());
  awaited_.has_come(job->pid);
}

void JobEnds::await_end(pid_t pid, std::function<void()> then) {
  awaited_.await(pid, std::move(then));
}

void JobEnds::disown_if_unmoved(const JobPtr& job) {
  if (job->moves > 0 || job->state != JobState::kHome || moves_.has_deputy(job->id)) return;
  watches_.erase(job->id);
  jobs_.end(job->id, EventLoop::Clock::now());
}

/// Learns of the end of the job's process.
Status JobEnds::watch_job(const JobPtr& job) {
  if (watches_.count(job->id)) return {};
  JobWatch watch;
  DROVER_TRY(watch.pidfd, Pidfd::open(job->pid, job->start_ticks));
  DROVER_TRY(watch.watch, loop_.watch(watch.pidfd.get(), EPOLLIN,
                                      [this, id = job->id](std::uint32_t) { process_ended(id); }));
  watches_.emplace(job->id, std::move(watch));
  return {};
}

void JobEnds::process_ended(const std::string& id) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) return;
  found->second.ended = true;
  found->second.watch.reset();
  if (const JobPtr job = jobs_.find(id)) {
    starts_.cancel(job->pid);
    // It is there until its parent has asked how it ended.
    const auto process = read_process(job->pid);
    if (process && process->start_ticks == job->start_ticks) {
      job->last_cpu_home_ns = job->used_at_home_ns(process->cpu_ns);
      job->command = process->command;
    }
    end_if_over(job);
  }
}

}  // namespace drover
