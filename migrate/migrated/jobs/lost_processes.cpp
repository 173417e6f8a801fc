#include "migrate/migrated/jobs/lost_processes.h"

#include <utility>

#include "common/local/unknown_node.h"

namespace drover {
namespace {

/// The first processes of the jobs that `process` is part of, which may have ended. They are found
/// by id: after a restart of migrated each record has its own copy of the JobRoot.
std::vector<JobPtr> first_processes_around(const JobRegistry& jobs, const Job& process) {
  if (!process.root) return {};
  std::vector<JobPtr> found = jobs.ended_since({});
  for (JobPtr& job : jobs.jobs()) found.push_back(std::move(job));
  std::erase_if(
      found, [&](const JobPtr& job) { return !job->root || !process.root->is_part_of(job->id); });
  return found;
}

}  // namespace

void note_lost_process(JobRegistry& jobs, Job& process) {
  if (std::exchange(process.loss_noted, true)) return;
  for (const JobPtr& first : first_processes_around(jobs, process)) {
    JobRoot& root = *first->root;
    root.loss_awaits_restart = process.options.on_loss == OnLoss::kRestart &&
                               (root.lost_on.empty() || root.loss_awaits_restart);
    root.lost_on = process.where;
    jobs.changed(*first);
  }
}

void note_unseen_end(JobRegistry& jobs, const Job& process) {
  // Its deputy would have waited for migrated with the news of a loss.
  if (process.options.on_loss == OnLoss::kRestart) return;
  for (const JobPtr& first : first_processes_around(jobs, process)) {
    // Of a job's first process the wait status tells.
    if (first->id == process.id || !first->root->lost_on.empty()) continue;
    first->root->lost_on = kUnknownNode;
    jobs.changed(*first);
  }
}

void note_restart(JobRegistry& jobs, const Job& restarted) {
  for (const JobPtr& first : first_processes_around(jobs, restarted)) {
    if (!std::exchange(first->root->loss_awaits_restart, false)) continue;
    first->root->lost_on.clear();
    jobs.changed(*first);
  }
}

}  // namespace drover
