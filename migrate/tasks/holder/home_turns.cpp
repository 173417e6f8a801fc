#include "migrate/tasks/holder/home_turns.h"

#include <algorithm>
#include <utility>

#include "common/process/proc_status.h"
#include "common/process/threads/thread_list.h"
#include "migrate/process_holder.h"
#include "migrate/process_tree.h"

namespace drover::tasks {
namespace {

/// One that waits for a place counts, and one that is away does not.
bool wants_cpu(pid_t tid) {
  const auto status = ProcStatus::read(tid);
  const auto state = status ? status->line("State") : std::nullopt;
  if (!state) return false;
  return state->find("(running)") != std::string_view::npos ||
         is_process_holder(static_cast<pid_t>(status->decimal("TracerPid").value_or(0)));
}

bool is_command_busy(pid_t first) {
  constexpr std::size_t kMostProcesses = 64;
  std::vector<pid_t> tree{first};
  for (std::size_t i = 0; i < std::min(tree.size(), kMostProcesses); ++i) {
    if (const auto tids = threads_of(tree[i]); tids && std::ranges::any_of(*tids, wants_cpu))
      return true;
    std::ranges::copy(children_of(tree[i]), std::back_inserter(tree));
  }
  return false;
}

}  // namespace

bool HomeTurns::take(const std::string& id, int width,
                     const std::function<std::vector<pid_t>()>& commands) {
  constexpr std::chrono::seconds kForgottenAfter{1};
  const std::lock_guard lock(mutex_);
  const auto now = Clock::now();
  std::erase_if(jobs_,
                [&](const auto& entry) { return now - entry.second.looked > kForgottenAfter; });
  Job& job = jobs_.try_emplace(id, Job{{}, now}).first->second;
  if (now - job.looked >= kLookPeriod) {
    job.looked = now;
    const auto busy = static_cast<int>(std::ranges::count_if(commands(), is_command_busy));
    if (now - job.waits_since >= kShortestWait) job.places = 0;
    if (busy < std::exchange(job.busy, busy)) job.waits_since = now;
  }
  if (job.busy < width) {
    job.patience = kShortestWait;
  } else if (job.busy >= job.places) {
    if (now - job.waits_since < job.patience) return false;
    job.patience = std::min(2 * job.patience, kLongestWait);
    job.places = job.busy + 1;
  }
  ++job.busy;
  job.waits_since = now;
  return true;
}

}  // namespace drover::tasks
