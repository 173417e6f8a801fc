#include "migrate/migrated/requests/process_listing.h"

#include <cstddef>
#include <string>
#include <utility>

#include "migrate/migrated/jobs/shell_commands.h"

namespace drover {
namespace {

/// So that they fit into a packet.
constexpr int kProcessesInOneReply = 500;
constexpr std::size_t kProcessBytesInOneReply = kMaxPacketBytes / 2;

/// Less than a tool waits for its answer.
constexpr std::chrono::seconds kLastWordPatience{10};

bool is_below(const JobRoot& own, const JobRoot& root) {
  return own.id == root.id ||
         (own.outermost && own.outermost->id == root.id && own.uid == root.uid);
}

}  // namespace

void ProcessListing::list_processes(const PeerCredentials& who, const local::ListProcesses& request,
                                    LocalServer::Answer answer) {
  list_when_heard(who, request, std::move(answer), EventLoop::Clock::now() + kLastWordPatience);
}

void ProcessListing::list_when_heard(const PeerCredentials& who,
                                     const local::ListProcesses& request,
                                     LocalServer::Answer answer,
                                     EventLoop::Clock::time_point deadline) {
  const auto root = root_meant(who, request);
  const JobPtr first = root ? jobs_.find(root->id) : nullptr;
  if (!root || (first && is_alive(*first)) || EventLoop::Clock::now() >= deadline)
    return answer(list_now(who, request));
  for (const JobPtr& job : jobs_.jobs()) {
    if (!job->root || !job->root->is_part_of(root->id) || job->state == JobState::kEnded ||
        !moves_.has_deputy(job->id) || is_alive(*job))
      continue;
    return ends_.await_end(job->pid, [this, who, request, answer = std::move(answer), deadline] {
      list_when_heard(who, request, answer, deadline);
    });
  }
  answer(list_now(who, request));
}

Result<LocalServer::Replies> ProcessListing::list_now(const PeerCredentials& who,
                                                      const local::ListProcesses& request) {
  if (request.after() == 0) descendants_.refresh();
  const auto root = root_meant(who, request);
  if (!root) return process_gone("no such job");
  LocalServer::Replies replies(1);
  local::ProcessList& list = *replies.back().mutable_processes();
  list.set_job(root->id);
  list.set_pid(root->pid);
  list.set_command(root->command);
  list.set_home(settings_.node);
  list.set_forgotten(root->forgotten);
  list.set_lost_on(root->lost_on);
  if (root->wait_status) list.set_wait_status(*root->wait_status);
  list.set_restart_obstacle(root->restart_obstacle);
  list.set_stopped_at_checkpoint(root->stopped_at_checkpoint);
  if (const std::string node = root->usage.main_node(); node != settings_.node)
    list.set_ran_on(node);
  if (const auto* const first = jobs_.lineage().find(root->pid, 0); first && first->root == root)
    for (const local::TaskRun& task : first->tasks)
      if (task.state() == local::TaskRun::DISCARDED) list.set_restarted_us(task.ended_us());
  if (request.report()) {
    *list.mutable_report() = reports_.report(*root);
    return replies;
  }
  const auto& members = jobs_.lineage().all();
  std::size_t bytes = 0;
  for (auto next = members.upper_bound(request.after());
       next != members.end() && list.processes_size() < kProcessesInOneReply; ++next) {
    const Lineage::Member& member = next->second;
    if (member.foreign || !is_below(*member.root, *root)) continue;
    local::JobProcess& process = *list.add_processes();
    process.set_number(member.number);
    process.set_pid(member.pid);
    process.set_parent(member.parent);
    process.set_command(member.command);
    process.set_began_us(member.began_ns / 1000);
    process.set_ended_us(member.ended_ns / 1000);
    process.mutable_tasks()->Assign(member.tasks.begin(), member.tasks.end());
    bytes += process.ByteSizeLong();
    if (bytes > kProcessBytesInOneReply) break;
  }
  return replies;
}

/// Null if there is none, or it is not for them to see: the two look the same.
std::shared_ptr<const JobRoot> ProcessListing::root_meant(const PeerCredentials& who,
                                                          const local::ListProcesses& request) {
  if (const auto* const caller = jobs_.lineage().find(who.pid, 0);
      caller != nullptr && request.report() && request.job().empty() && request.pid() == 0)
    if (auto command = previous_shell_command(*caller);
        command && permissions_.may_see_job(who, command->uid))
      return command;
  // The id may be that of a descendant's own record.
  std::string id = request.job();
  JobPtr named = jobs_.find(id);
  for (const JobPtr& job : jobs_.ended(EventLoop::Clock::now()))
    if (job->id == id) named = job;
  if (named && named->root) id = named->root->id;
  const auto is_meant = [&](const Lineage::Member& member) {
    const JobRoot& root = *member.root;
    if (member.foreign || !permissions_.may_see_job(who, root.uid)) return false;
    if (!id.empty()) return root.id == id;
    if (request.pid() != 0) return member.pid == request.pid();
    // Of mosrun -S the whole is of interest, and within a job that still runs the last mosrun.
    if (request.report() && root.sweep) return false;
    if (request.report() && root.outermost && !jobs_.find(root.outermost->id)) return false;
    return member.pid == root.pid && (root.uid == who.uid || who.uid == 0);
  };
  const auto& members = jobs_.lineage().all();
  for (auto latest = members.rbegin(); latest != members.rend(); ++latest)
    if (is_meant(latest->second)) return latest->second.root;
  return nullptr;
}

}  // namespace drover
