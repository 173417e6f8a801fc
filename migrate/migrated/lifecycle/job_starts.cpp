#include "migrate/migrated/lifecycle/job_starts.h"

#include <fmt/format.h>

#include <chrono>
#include <memory>
#include <utility>

#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/moves/move_messages.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

/// A job that is to start on the best node leaves when it has used about as much CPU time as its
/// move costs home, or else after a while. What has ended by then was better off at home. A program
/// that loadd knows to compute for longer leaves at once.
constexpr std::chrono::nanoseconds kWorthMoving = std::chrono::milliseconds(20);
constexpr std::chrono::milliseconds kLatestStart{500};
constexpr std::chrono::milliseconds kStartCheck{10};
/// The answer to a registration may itself wait for taskd for AwaitedJobs::kPatience.
constexpr std::chrono::seconds kLatestExec = 2 * AwaitedJobs::kPatience;

}  // namespace

void JobStarts::start_on(Job& job, const std::string& target) {
  targets_[job.pid] = target;
  job.start_on = target;
  jobs_.changed(job);
}

bool JobStarts::is_about_to_exec(pid_t pid) const {
  const auto registered = registered_.find(pid);
  return registered != registered_.end() &&
         EventLoop::Clock::now() - registered->second < kLatestExec;
}

void JobStarts::program_started(pid_t pid) {
  registered_.erase(pid);
  if (const auto restored = restored_.extract(pid)) {
    for (const JobPtr& job : jobs_.jobs())
      if (job->pid == restored.mapped()) job->is_starting = false;
    return start_where_asked(restored.mapped(), {});
  }
  const auto process = read_process(pid);
  if (const JobPtr job = process ? jobs_.find_process(*process) : nullptr) {
    job->command = process->command;  // it was mosrun until now
    job->is_starting = false;
    jobs_.lineage().examine(*process);
  }
  start_when_worth_it(pid, EventLoop::Clock::now());
  awaited_.has_come(pid);
}

void JobStarts::await_program(pid_t pid, std::function<void()> then) {
  awaited_.await(pid, std::move(then));
}

void JobStarts::resume(const Job& job) {
  if (job.start_on.empty()) return;
  // Whoever was to tell us that the program has started has lost us, and so has it.
  targets_[job.pid] = job.start_on;
  timers_[job.pid] = loop_.after(std::chrono::seconds::zero(), [this, pid = job.pid] {
    start_when_worth_it(pid, EventLoop::Clock::now());
  });
}

void JobStarts::cancel(pid_t pid) {
  targets_.erase(pid);
  timers_.erase(pid);
}

void JobStarts::start_when_worth_it(pid_t pid, EventLoop::Clock::time_point started) {
  timers_.erase(pid);
  if (!targets_.contains(pid)) return;
  const auto process = read_process(pid);
  const JobPtr job = process ? jobs_.find_process(*process) : nullptr;
  // Whether taskd has caught the program shows only when it is held, or computes.
  const bool may_be_task = job && job->options.has_tasks();
  if (may_be_task) {
    if (tasks_.holds(*process))
      return tasks_.when_released(
          pid, [this, pid] { start_when_worth_it(pid, EventLoop::Clock::now()); });
    const auto* const member = jobs_.lineage().find(pid, process->start_ticks);
    if (member != nullptr && member->is_task()) return cancel(pid);
  }
  const bool best = job && job->options.best;
  if (!may_be_task && (!best || execs_.wants({job->uid, process->command})))
    return start_where_asked(pid, {.at_exec = true, .more_follow = best});
  if (std::chrono::nanoseconds(process->cpu_ns) < kWorthMoving &&
      EventLoop::Clock::now() - started < kLatestStart) {
    timers_[pid] =
        loop_.after(kStartCheck, [this, pid, started] { start_when_worth_it(pid, started); });
    return;
  }
  start_where_asked(pid, {});
}

void JobStarts::start_where_asked(pid_t pid, MoveTiming timing) {
  const auto waiting = targets_.find(pid);
  if (waiting == targets_.end()) return;
  const std::string target = waiting->second;
  targets_.erase(waiting);
  const auto started = read_process(pid);
  const JobPtr job = started ? jobs_.find_process(*started) : nullptr;
  if (!job) return;
  job->start_on.clear();
  if (job->options.best && job->epoch > 0) return;  // somebody else has seen to its place
  // A short program has ended before it is known that it cannot go there.
  auto taken = JobStderr::of(*job, Notice::kGoesOn);
  const auto voice = std::make_shared<JobStderr>(taken ? *std::move(taken) : JobStderr());
  const auto say_why_not = [job, target, voice](const Result<local::Migrated>& moved) {
    if (moved) return;
    const auto process = read_process(job->pid);
    const bool over = !process || process->state == 'Z' || process->state == 'X';
    if (over && job->options.best) return;
    voice->say(over ? fmt::format("mosrun: {}: exited at home before it could move to {}", job->pid,
                                  target)
                    : fmt::format("mosrun: {}: cannot start on {}: {}; running at home", job->pid,
                                  target, moved.error().message()));
  };
  moves_.migrate(job, target, MoveReason::asked(), say_why_not, timing);
}

}  // namespace drover
