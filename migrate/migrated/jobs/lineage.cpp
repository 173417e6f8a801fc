#include "migrate/migrated/jobs/lineage.h"

#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <limits>

#include "common/clock.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/jobs/shell_commands.h"

namespace drover {
namespace {

/// So far up it is looked for an ancestor that has got a record since a member was born.
constexpr int kMostGenerations = 64;

std::int64_t clock_tick_ns() {
  static const std::int64_t tick = 1'000'000'000 / ::sysconf(_SC_CLK_TCK);
  return tick;
}

std::int64_t wall_clock_ns_at(std::uint64_t ticks) {
  return now_ns(CLOCK_REALTIME) - now_ns(CLOCK_BOOTTIME) +
         static_cast<std::int64_t>(ticks) * clock_tick_ns();
}

void rename_member(Lineage::Member& member, const std::string& command) {
  member.command = command;
  if (member.has_record() && member.job->id == member.root->id) member.root->command = command;
  identify_shell_command(member);
}

}  // namespace

bool JobRoot::is_part_of(const std::string& job) const {
  return id == job || std::ranges::find(outer_ids, job) != outer_ids.end();
}

std::vector<std::shared_ptr<JobRoot>> reports_with(const std::shared_ptr<JobRoot>& root,
                                                   const std::shared_ptr<JobRoot>& shell_command) {
  std::vector<std::shared_ptr<JobRoot>> all;
  if (!root) return all;
  for (const auto& one : {root, root->sweep, root->outermost, shell_command})
    if (one && !std::ranges::contains(all, one)) all.push_back(one);
  return all;
}

const Lineage::Member& Lineage::add(const std::shared_ptr<const Job>& job, pid_t parent) {
  Member& member = find(job->pid, job->start_ticks) != nullptr
                       ? *by_pid(job->pid)
                       : enter(job->pid, job->start_ticks, by_pid(parent));
  if (member.root && member.root != job->root && job->root->id == job->id)
    job->root->outermost = member.root->outermost ? member.root->outermost : member.root;
  member.root = job->root;
  member.job = job;
  member.job_number = member.number;
  member.command = job->command;
  member.foreign = false;
  return member;
}

void Lineage::restore(const ProcessStatus& process, const std::shared_ptr<const Job>& job) {
  if (find(process.pid, process.start_ticks) != nullptr) return;
  Member& member = enter(process.pid, process.start_ticks, nullptr);
  member.root = job->root;
  member.job = job;
  examine(process);
}

void Lineage::apply(std::span<const ProcessEvent> events) {
  if (events.empty()) return;
  const auto now_ticks = static_cast<std::uint64_t>(now_ns(CLOCK_BOOTTIME) / clock_tick_ns());
  for (const ProcessEvent& event : events) {
    if (event.kind == ProcessEvent::Kind::kFork) {
      born(event, now_ticks);
      continue;
    }
    Member* const member = by_pid(event.pid);
    if (member == nullptr) continue;
    if (event.kind == ProcessEvent::Kind::kExit) {
      member->ended_ns = event.when_ns;
      continue;
    }
    rename_member(*member, event.command);
    member->ended_ns = 0;
    member->script = 0;
    member->examined = false;
    member->has_executed = true;
    ++starts_;
  }
}

void Lineage::scan(std::span<const ProcessGlance> processes) {
  for (const ProcessGlance& process : processes) {
    if (find(process.pid, process.start_ticks) != nullptr) continue;
    if (const Member* const parent = by_pid(process.parent); parent && !forks_for_taskd(*parent))
      enter(process.pid, process.start_ticks, parent);
    else if (Member* const earlier = by_pid(process.pid))
      let_go(*earlier);
  }
}

void Lineage::examine(const ProcessStatus& process) {
  if (find(process.pid, process.start_ticks) == nullptr) return;
  Member& member = *by_pid(process.pid);
  rename_member(member, process.command);
  member.start_ticks = process.start_ticks;
  member.foreign = process.owner() != member.root->uid;
  member.examined = true;
}

void Lineage::sweep(const std::function<bool(pid_t)>& exists) {
  for (auto next = present_.begin(); next != present_.end();) {
    Member& member = *(next++)->second;
    if (exists(member.pid)) continue;
    if (member.ended_ns != 0)
      let_go(member);
    else
      member.ended_ns = now_ns(CLOCK_REALTIME);
  }
  for (const auto& [pid, member] : present_)
    for (auto up = members_.find(member->ancestor); up != members_.end() && !up->second.job;
         up = members_.find(member->ancestor))
      member->ancestor = up->second.ancestor;
  forget_oldest(gone_);
  forget_oldest(gone_brief_);
  if (ended_jobs_ >= kJobsForgottenAtOnce) forget_old_jobs();
}

void Lineage::note_task(std::uint64_t number, const local::TaskRun& task) {
  const auto found = members_.find(number);
  if (found == members_.end()) return;
  std::vector<local::TaskRun>& runs = found->second.tasks;
  if (!runs.empty() && runs.back().state() == local::TaskRun::RUNNING) runs.pop_back();
  if (runs.size() == kMostTasks) runs.erase(runs.begin());
  runs.push_back(task);
  if (task.state() == local::TaskRun::DISCARDED) ++starts_;  // its program begins only now
}

void Lineage::note_wait_at_exec(pid_t pid, const std::optional<HeldCommand>& waits) {
  if (Member* const member = by_pid(pid)) member->waits_at_exec = waits;
  if (pid != 0) return;
  for (const auto& [other, member] : present_) member->waits_at_exec = waits;
}

void Lineage::disown(pid_t pid) {
  if (Member* const member = by_pid(pid); member != nullptr && !member->has_record())
    let_go(*member);
}

const Lineage::Member* Lineage::find(pid_t pid, std::uint64_t start_ticks) const {
  const Member* const member = by_pid(pid);
  return member != nullptr && start_ticks <= member->start_ticks ? member : nullptr;
}

pid_t Lineage::living_ancestor(const Member& member) const {
  const auto up = members_.find(member.ancestor);
  return up != members_.end() && up->second.job ? up->second.pid : 0;
}

std::vector<const Lineage::Member*> Lineage::present() const {
  std::vector<const Member*> members;
  members.reserve(present_.size());
  for (const auto& [pid, member] : present_) members.push_back(member);
  return members;
}

Lineage::Member* Lineage::by_pid(pid_t pid) const {
  const auto found = present_.find(pid);
  return found == present_.end() ? nullptr : found->second;
}

/// Without a parent the caller gives it a job and a root.
Lineage::Member& Lineage::enter(pid_t pid, std::uint64_t start_ticks, const Member* parent) {
  Member& member = members_[++last_number_];
  member.number = last_number_;
  member.pid = pid;
  member.start_ticks = start_ticks;
  member.began_ns = wall_clock_ns_at(start_ticks);
  if (parent != nullptr) {
    const Member& owner = nearest_with_job(*parent);
    member.parent = parent->pid;
    member.command = parent->command;
    member.root = parent->root;
    member.job = owner.job;
    member.job_number = owner.job_number;
    member.ancestor = parent->number;
    member.foreign = parent->foreign;
    assign_shell_command(member, *parent);
  }
  if (Member* const earlier = by_pid(pid)) let_go(*earlier);
  present_[pid] = &member;
  ++starts_;
  return member;
}

void Lineage::born(const ProcessEvent& event, std::uint64_t now_ticks) {
  Member* const known = by_pid(event.pid);
  // A scan may have been quicker than the event.
  if (known != nullptr && known->ended_ns == 0 && known->parent == event.parent) return;
  if (const Member* const parent = by_pid(event.parent); parent && !forks_for_taskd(*parent)) {
    Member& child = enter(event.pid, now_ticks, parent);
    child.began_ns = event.when_ns;
    child.script = parent->script;
  } else if (known != nullptr) {
    let_go(*known);
  }
}

const Lineage::Member& Lineage::nearest_with_job(const Member& member) const {
  const Member* at = &member;
  for (int i = 0; i < kMostGenerations && at->ancestor > member.job_number; ++i) {
    const auto up = members_.find(at->ancestor);
    if (up == members_.end()) break;
    at = &up->second;
    if (at->job && at->has_record()) return *at;
  }
  return member;
}

// The kernel may tell of a fork after a discard before taskd is heard.
bool Lineage::forks_for_taskd(const Member& parent) const {
  constexpr std::int64_t kReleasedWithinUs = 1'000'000;
  if (parent.tasks.empty()) return false;
  const local::TaskRun& last = parent.tasks.back();
  if (last.state() == local::TaskRun::RUNNING) return is_held_(parent.pid);
  return parent.is_task() || (now_ns(CLOCK_REALTIME) / 1000 < last.ended_us() + kReleasedWithinUs &&
                              is_held_(parent.pid));
}

void Lineage::let_go(Member& member) {
  present_.erase(member.pid);
  member.job.reset();
  member.shell_command.reset();
  if (member.pid == member.root->pid) ++ended_jobs_;
  if (member.ended_ns == 0) member.ended_ns = now_ns(CLOCK_REALTIME);
  const bool brief = std::chrono::nanoseconds(member.ended_ns - member.began_ns) < kBrief;
  (brief ? gone_brief_ : gone_).push_back(member.number);
}

void Lineage::forget_oldest(std::deque<std::uint64_t>& gone) {
  for (; gone.size() > kMostRemembered; gone.pop_front()) {
    JobRoot& root = *members_.at(gone.front()).root;
    ++root.forgotten;
    if (root.outermost) ++root.outermost->forgotten;
    members_.erase(gone.front());
  }
}

/// Those beyond kMostEndedJobs of which no process is left, nor of a job within them.
std::set<const JobRoot*> Lineage::old_jobs() const {
  constexpr std::int64_t kNotEnded = std::numeric_limits<std::int64_t>::max();
  std::map<const JobRoot*, std::int64_t> ends_ns;
  for (const auto& [number, member] : members_)
    for (const JobRoot* root : {member.root.get(), member.root->outermost.get()})
      if (root != nullptr)
        ends_ns[root] = std::max(ends_ns[root], member.job ? kNotEnded : member.ended_ns);
  std::vector<std::pair<std::int64_t, const JobRoot*>> latest_first;
  for (const auto& [root, ended_ns] : ends_ns)
    if (ended_ns != kNotEnded) latest_first.emplace_back(ended_ns, root);
  std::ranges::sort(latest_first, std::greater());
  std::set<const JobRoot*> old;
  std::size_t inner = 0, outermost = 0;
  for (const auto& [ended_ns, root] : latest_first)
    if (++(root->outermost ? inner : outermost) > kMostEndedJobs) old.insert(root);
  return old;
}

void Lineage::forget_old_jobs() {
  ended_jobs_ = 0;
  const std::set<const JobRoot*> old = old_jobs();
  for (auto& [number, member] : members_) {
    const std::shared_ptr<JobRoot> outermost = member.root->outermost;
    if (outermost && outermost->uid == member.root->uid && old.contains(member.root.get()))
      member.root = outermost;
  }
  std::erase_if(members_, [&](const auto& entry) {
    const JobRoot& root = *entry.second.root;
    return old.contains(&root) || old.contains(root.outermost.get());
  });
  for (auto* const gone : {&gone_, &gone_brief_})
    std::erase_if(*gone, [this](std::uint64_t number) { return !members_.contains(number); });
}

}  // namespace drover
