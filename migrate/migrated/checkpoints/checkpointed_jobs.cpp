#include "migrate/migrated/checkpoints/checkpointed_jobs.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <set>

#include "common/log.h"
#include "common/process/pidfd.h"
#include "migrate/checkpoint/files/survey.h"
#include "migrate/migrated/record.pb.h"
#include "migrate/process_tree.h"

namespace drover {
namespace {

/// Never to another process that has its pid by now, nor to another user's.
void signal_process(pid_t pid, std::uint64_t start_ticks, uid_t uid, int signal) {
  const auto pidfd = Pidfd::open(pid);
  const auto now = read_process(pid);
  if (pidfd && now && now->start_ticks == start_ticks && now->uids[0] == uid) pidfd->signal(signal);
}

}  // namespace

void CheckpointedJobs::resume() {
  for (const auto& [id, text] : records_.all()) {
    record::Checkpointed in;
    local::CheckpointPlan plan;
    if (!in.ParseFromString(text) || !plan.ParseFromString(in.plan())) {
      log_warn("record dropped: {}: not a record of a job's checkpoints", id);
      records_.remove(id);
      continue;
    }
    by_id_[id] = std::make_shared<CheckpointedJob>(CheckpointedJob{
        id, in.pid(), in.start_ticks(), in.mosrun_pid(), in.uid(), plan, in.masked_features(),
        in.cpu_level(), in.taken_ms(), in.error(),
        EventLoop::Clock::time_point(std::chrono::nanoseconds(in.due_ns())), in.obstacle()});
  }
}

void CheckpointedJobs::add(const CheckpointedPtr& job) {
  keep(job);
  for (const ProcessStatus& process : processes(*job))
    if (!descends_from(process.pid, job->pid)) jobs_.lineage().disown(process.pid);
}

void CheckpointedJobs::keep(const CheckpointedPtr& job) {
  by_id_[job->id] = job;
  record::Checkpointed out;
  out.set_pid(job->pid);
  out.set_start_ticks(job->start_ticks);
  out.set_mosrun_pid(job->mosrun_pid);
  out.set_uid(job->uid);
  out.set_plan(job->plan.SerializeAsString());
  out.set_masked_features(job->masked_features);
  out.set_cpu_level(job->cpu_level);
  out.set_taken_ms(job->taken_ms);
  out.set_error(job->error);
  out.set_obstacle(job->obstacle);
  out.set_due_ns(std::chrono::nanoseconds(job->due.time_since_epoch()).count());
  if (const Status kept = records_.put(job->id, out.SerializeAsString()); !kept)
    log_warn("job {}: its checkpoints will end if migrated is restarted: {}", job->pid,
             kept.error().message());
}

void CheckpointedJobs::sweep() {
  std::erase_if(by_id_, [this](const auto& entry) {
    if (runs(*entry.second)) return false;
    records_.remove(entry.first);
    return true;
  });
}

CheckpointedPtr CheckpointedJobs::of_root(const JobRoot& root) const {
  auto found = by_id_.find(root.id);
  for (const std::string& id : root.outer_ids)
    if (found == by_id_.end()) found = by_id_.find(id);
  return found == by_id_.end() ? nullptr : found->second;
}

CheckpointedPtr CheckpointedJobs::of_process(pid_t pid) const {
  if (const auto job = jobs_.discipline_of(pid); job && (*job)->root)
    if (CheckpointedPtr found = of_root(*(*job)->root)) return found;
  for (const auto& [id, job] : by_id_)
    if (jobs_.find(id) && (pid == job->mosrun_pid || descends_from(pid, job->pid))) return job;
  return nullptr;
}

bool CheckpointedJobs::is_in_use(uid_t uid, const std::string& directory) {
  return std::ranges::any_of(by_id_, [&](const auto& entry) {
    const CheckpointedJob& job = *entry.second;
    return job.uid == uid && job.plan.directory() == directory && runs(job);
  });
}

bool CheckpointedJobs::runs(const CheckpointedJob& job) {
  const auto is_its = [&](const JobPtr& one) {
    return one->root && of_root(*one->root).get() == &job;
  };
  return jobs_.find(job.id) || std::ranges::any_of(jobs_.jobs(), is_its) || !processes(job).empty();
}

std::vector<ProcessStatus> CheckpointedJobs::processes(const CheckpointedJob& job) {
  descendants_.catch_up();
  std::vector<ProcessGlance> glances;
  if (const auto first = read_process(job.pid); first && first->start_ticks == job.start_ticks)
    glances = glance_at_trees({job.pid});
  std::vector<pid_t> orphans;
  for (const Lineage::Member* member : jobs_.lineage().present()) {
    const auto& root = jobs_.lineage().job_of(*member)->root;
    if (!root || of_root(*root).get() != &job) continue;
    if (std::ranges::find(glances, member->pid, &ProcessGlance::pid) != glances.end()) continue;
    if (const auto orphan = read_process(member->pid);
        orphan && orphan->start_ticks <= member->start_ticks)
      orphans.push_back(member->pid);
  }
  std::ranges::copy(glance_at_trees(std::move(orphans)), std::back_inserter(glances));
  std::vector<ProcessStatus> living;
  for (const ProcessGlance& glance : glances)
    if (auto process = read_process(glance.pid);
        process && process->state != 'X' && (process->state != 'Z' || process->threads > 1))
      living.push_back(*std::move(process));
  return living;
}

void CheckpointedJobs::end_after_loss(const Job& lost) {
  constexpr int kMostLooks = 100;
  CheckpointedPtr job = lost.root ? of_root(*lost.root) : nullptr;
  if (!job) job = of_process(lost.pid);
  if (!job) return signal_process(lost.pid, lost.start_ticks, lost.uid, SIGKILL);
  // Until a process has stopped it can start others.
  std::vector<ProcessStatus> stopped;
  std::set<pid_t> known;
  for (int looks = 0, quiet = 0; looks < kMostLooks && quiet < 2; ++looks, ++quiet)
    for (const ProcessStatus& process : processes(*job)) {
      if (!known.insert(process.pid).second) continue;
      signal_process(process.pid, process.start_ticks, job->uid, SIGSTOP);
      stopped.push_back(process);
      quiet = 0;
    }
  if (const JobPtr first = jobs_.find(job->id); first) {
    first->root->lost_on = lost.where;
    if (!job->obstacle.empty()) first->root->restart_obstacle = job->obstacle;
    for (const ProcessStatus& process : stopped)
      if (checkpoint::has_network_socket(process.pid))
        first->root->restart_obstacle = fmt::format("process {} has a network socket", process.pid);
  }
  for (const ProcessStatus& process : stopped)
    signal_process(process.pid, process.start_ticks, job->uid, SIGKILL);
}

}  // namespace drover
