#include "migrate/migrated/jobs/jobs.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/foreign_words.h"
#include "common/placement/seconds.h"
#include "common/process/tracing/traced_thread.h"
#include "migrate/migrated/jobs/job_state.h"
#include "migrate/migrated/peers/job_id.h"

namespace drover {
namespace {

/// A rate of calls is taken over no shorter time.
constexpr std::chrono::milliseconds kLeastCounted{200};
constexpr int kMostAncestors = 4096;  // a ppid chain read while it changes may have a loop

}  // namespace

JobStatus status_of(JobState state) {
  switch (state) {
    case JobState::kHome:
      return JobStatus::kHome;
    case JobState::kLeaving:
      return JobStatus::kLeaving;
    case JobState::kAway:
      return JobStatus::kAway;
    case JobState::kHopping:
      return JobStatus::kHopping;
    case JobState::kComingHome:
      return JobStatus::kComingHome;
    case JobState::kLost:
      return JobStatus::kLost;
    case JobState::kEnded:
      return JobStatus::kEnded;
  }
  return JobStatus::kOther;
}

CallCounter& CallCounter::operator+=(const CallCounter& other) {
  served += other.served;
  forced_home += other.forced_home;
  answered_away += other.answered_away;
  return *this;
}

JobCounters& JobCounters::operator+=(const JobCounters& other) {
  for (const auto& [number, call] : other.calls) calls[number] += call;
  failed_moves += other.failed_moves;
  away_ns += other.away_ns;
  remote_cpu_ns += other.remote_cpu_ns;
  charged_cpu_ns += other.charged_cpu_ns;
  recoveries += other.recoveries;
  snapshots += other.snapshots;
  deputy_cpu_ns += other.deputy_cpu_ns;
  return *this;
}

std::uint64_t JobCounters::served() const {
  std::uint64_t sum = 0;
  for (const auto& [number, call] : calls) sum += call.served;
  return sum;
}

std::string describe(const Job& job) {
  return fmt::format("job {} ({})", job.pid, plain_words(job.command));
}

JobCounters Job::counters() const {
  JobCounters sum = before;
  sum += now;
  return sum;
}

std::vector<JobUsage*> Job::usages(const std::shared_ptr<JobRoot>& command) const {
  std::vector<JobUsage*> found;
  for (const auto& whole : reports_with(root, command))
    if (whole->uid == uid) found.push_back(&whole->usage);
  return found;
}

void Job::count(JobCounters latest, std::chrono::steady_clock::time_point when) {
  if (away()) last_away_on = where;
  const auto more = [&](std::uint64_t JobCounters::*count) {
    return latest.*count - std::min(latest.*count, now.*count);
  };
  const auto calls_of = [](const JobCounters& counters) {
    std::uint64_t sum = 0;
    for (const auto& [number, call] : counters.calls) sum += call.served + call.answered_away;
    return sum;
  };
  if (!last_away_on.empty())
    for (JobUsage* usage : usages())
      usage->add_away({pid, last_away_on, more(&JobCounters::remote_cpu_ns),
                       more(&JobCounters::charged_cpu_ns), more(&JobCounters::deputy_cpu_ns),
                       more(&JobCounters::supervisor_cpu_ns),
                       calls_of(latest) - std::min(calls_of(latest), calls_of(now)),
                       latest.served() - std::min(latest.served(), now.served())});
  now = std::move(latest);
  const std::chrono::duration<double> passed = when - counted_at;
  // What waited for us to be started again comes all at once.
  if (passed < kLeastCounted) return;
  const std::uint64_t served = now.served();
  if (counted_at != std::chrono::steady_clock::time_point{} && served >= served_then) {
    calls_per_second = static_cast<double>(served - served_then) / passed.count();
    cpus_away = seconds_of_ns(now.remote_cpu_ns - std::min(now.remote_cpu_ns, remote_cpu_ns_then)) /
                passed.count();
  }
  counted_at = when;
  served_then = served;
  remote_cpu_ns_then = now.remote_cpu_ns;
}

std::uint64_t Job::used_at_home_ns(std::uint64_t cpu_ns) const {
  return cpu_ns - std::min(cpu_ns, counters().charged_cpu_ns);
}

void Job::settle_counters() {
  before += now;
  now = {};
  moves_before = moves;
  calls_per_second = cpus_away = 0;
  counted_at = {};
  served_then = remote_cpu_ns_then = 0;
}

bool is_alive(const Job& job) {
  const auto process = read_process(job.pid);
  // One that is being killed may take its time about it, in a wait that nothing interrupts.
  const auto pending = pending_signals(job.pid);
  const bool dying = pending && (*pending & signal_bit(SIGKILL)) != 0;
  return process && process->start_ticks == job.start_ticks && !dying && process->state != 'Z' &&
         process->state != 'X';
}

Result<std::shared_ptr<Job>> JobRegistry::add(pid_t pid, const JobOptions& options) {
  DROVER_TRY(const ProcessStatus process, read_(pid));
  const auto around = discipline_of(pid);
  const std::shared_ptr<const JobRoot> outer = around ? (*around)->root : nullptr;
  auto job = find_process(process);
  if (!job) job = make(process, options);
  job->options = options;
  if (!options.adopted && (!job->root || job->root->id != job->id)) {
    job->root = std::make_shared<JobRoot>(JobRoot{job->id, pid, job->uid, process.command});
    job->root->usage.begin(process);
    if (outer) {
      std::vector<std::string>& ids = job->root->outer_ids = outer->outer_ids;
      ids.insert(ids.begin(), outer->id);
      ids.resize(std::min(ids.size(), JobRoot::kMostOuter));
    }
    job->shell_command = lineage_.add(job, process.parent).shell_command;
  }
  changed(*job);
  return job;
}

Result<std::shared_ptr<Job>> JobRegistry::member(pid_t pid) {
  DROVER_TRY(const ProcessStatus process, read_(pid));
  if (auto job = find_process(process)) return job;
  // Its record has gone already, or it would be listed twice among those that have exited.
  if (process.state == 'Z' && process.threads <= 1) return process_gone("has exited");
  DROVER_TRY(const auto ancestor, discipline_of(pid));
  auto job = make(process, ancestor->options);
  job->root = ancestor->root;
  job->shell_command = lineage_.add(job, process.parent).shell_command;
  changed(*job);
  return job;
}

// Parents are followed, too: the lineage may not have heard of the process yet.
Result<std::shared_ptr<const Job>> JobRegistry::discipline_of(pid_t pid) const {
  DROVER_TRY(ProcessStatus process, read_(pid));
  const uid_t uid = process.owner();
  for (int i = 0; i < kMostAncestors; ++i) {
    std::shared_ptr<const Job> job = find_process(process);
    if (job && i > 0 && job->options.adopted) job = nullptr;
    if (const auto* known = lineage_.find(process.pid, process.start_ticks); known && !job)
      job = lineage_.job_of(*known);
    if (job && job->uid != uid)
      return denied(fmt::format("runs as uid {}, but its job belongs to uid {}", uid, job->uid));
    if (job) return job;
    if (process.parent <= 0) break;
    auto parent = read_(process.parent);
    if (!parent) break;
    process = *std::move(parent);
  }
  return refusal("is not a Drover job: neither it nor an ancestor was started by mosrun");
}

std::vector<JobRegistry::Descendant> JobRegistry::descendants(
    const std::function<bool(const Job&)>& wanted, const ReadProcess& read) const {
  std::vector<Descendant> found;
  for (const Lineage::Member* member : lineage_.present()) {
    const auto& job = lineage_.job_of(*member);
    if (member->has_record() || !wanted(*job)) continue;
    auto process = (read ? read : read_)(member->pid);
    if (!process || process->start_ticks > member->start_ticks || find_process(*process)) continue;
    const bool ended = process->state == 'X' || (process->state == 'Z' && process->threads <= 1);
    if (!ended && process->owner() == job->uid) found.push_back({*std::move(process), job});
  }
  return found;
}

std::shared_ptr<Job> JobRegistry::find(const std::string& id) const {
  const auto found = jobs_.find(id);
  return found == jobs_.end() ? nullptr : found->second;
}

std::shared_ptr<Job> JobRegistry::restore(Job restored) {
  auto job = std::make_shared<Job>(std::move(restored));
  jobs_[job->id] = job;
  by_pid_[job->pid] = job->id;
  if (job->root) lineage_.add(job, 0);
  return job;
}

void JobRegistry::end(const std::string& id, std::chrono::steady_clock::time_point when) {
  const auto found = jobs_.find(id);
  if (found == jobs_.end()) return;
  const std::shared_ptr<Job> job = found->second;
  jobs_.erase(found);
  // The pid may be another job's by now.
  if (const auto entry = by_pid_.find(job->pid); entry != by_pid_.end() && entry->second == id)
    by_pid_.erase(entry);
  if (job->state != JobState::kLost) change_job_state(*job, JobState::kEnded);
  records_.drop(*job);
  ended_.push_back({when, job});
  if (ended_.size() > kMostRemembered) ended_.pop_front();
}

std::vector<std::shared_ptr<Job>> JobRegistry::jobs() const {
  std::vector<std::shared_ptr<Job>> all;
  for (const auto& [id, job] : jobs_) all.push_back(job);
  std::ranges::sort(all, {}, [](const auto& job) { return job->pid; });
  return all;
}

std::vector<std::shared_ptr<Job>> JobRegistry::ended(std::chrono::steady_clock::time_point now) {
  while (!ended_.empty() && now - ended_.front().when > kRemembered) ended_.pop_front();
  std::vector<std::shared_ptr<Job>> all;
  for (const Ended& entry : ended_) all.push_back(entry.job);
  return all;
}

std::vector<std::shared_ptr<Job>> JobRegistry::ended_since(
    std::chrono::steady_clock::time_point when) const {
  std::vector<std::shared_ptr<Job>> all;
  for (auto entry = std::ranges::upper_bound(ended_, when, {}, &Ended::when); entry != ended_.end();
       ++entry)
    all.push_back(entry->job);
  return all;
}

std::shared_ptr<Job> JobRegistry::find_process(const ProcessStatus& process) const {
  const auto entry = by_pid_.find(process.pid);
  if (entry == by_pid_.end()) return nullptr;
  auto job = find(entry->second);
  return job && job->start_ticks == process.start_ticks ? job : nullptr;
}

std::shared_ptr<Job> JobRegistry::make(const ProcessStatus& process, const JobOptions& options) {
  auto job = std::make_shared<Job>();
  job->id = new_job_id();
  job->pid = process.pid;
  job->start_ticks = process.start_ticks;
  job->uid = process.owner();
  job->gid = process.gids[0];
  job->command = process.command;
  job->options = options;
  job->where = node_;
  jobs_.emplace(job->id, job);
  by_pid_[job->pid] = job->id;
  return job;
}

}  // namespace drover
