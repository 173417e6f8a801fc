#include "migrate/tasks/holder/job_processes.h"

#include "common/clock.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {

void JobProcesses::add(const std::shared_ptr<const control::AddJob>& job, pid_t pid,
                       const std::string& command) {
  remove(pid, std::nullopt);
  if (job->mode() == control::OFF) return;
  Process& process = processes_[pid];
  process.job = job;
  process.command = command;
}

std::optional<Candidate> JobProcesses::take(const ProcessEvent& event) {
  if (event.kind == ProcessEvent::Kind::kExec) {
    Process* const process = find(event.pid);
    if (process == nullptr) return std::nullopt;
    process->command = event.command;
    return take_exec(event.pid, *process, event.when_ns);
  }
  remove(event.pid, event.when_ns);
  Process* const parent = event.kind == ProcessEvent::Kind::kFork ? find(event.parent) : nullptr;
  if (parent == nullptr) return std::nullopt;
  Process& child = processes_[event.pid];
  child.job = parent->job;
  child.parent = event.parent;
  child.command = parent->command;
  parent->youngest_child = event.pid;
  child.forked_ns = event.when_ns;
  child.has_sibling = parent->children++ > 0;
  child.build_tool = parent->build_tool;  // as a subshell
  return std::nullopt;
}

void JobProcesses::keep_only(const std::function<bool(pid_t)>& is_there) {
  std::vector<pid_t> gone;
  for (const auto& [pid, process] : processes_)
    if (!is_there(pid)) gone.push_back(pid);
  for (const pid_t pid : gone) remove(pid, std::nullopt);
}

int JobProcesses::ordinary_beside(const Candidate& candidate) const {
  constexpr int kMostAncestors = 32;  // reused pids may form a cycle
  const auto parent = processes_.find(candidate.parent);
  const auto of_job = ordinary_.find(candidate.job->job());
  int others = of_job != ordinary_.end() ? of_job->second : 0;
  auto above = parent;
  for (int i = 0; i < kMostAncestors && above != processes_.end(); ++i) {
    others -= above->second.kind ? 1 : 0;
    above = processes_.find(above->second.parent);
  }
  return (parent != processes_.end() ? std::max(parent->second.unseen_children, 0) : 0) +
         std::max(others, 0);
}

pid_t JobProcesses::youngest_beside(const Candidate& candidate) {
  const Process* const parent = find(candidate.build_tool);
  return parent != nullptr ? parent->youngest_child : 0;
}

void JobProcesses::note_failure(const Candidate& candidate, const TaskKind& kind) {
  Process* const parent = find(candidate.parent);
  if (parent != nullptr && parent->failed_commands.size() < TaskKinds::kMostKinds)
    parent->failed_commands.insert(kind.command);
}

bool JobProcesses::has_failed_sibling(const Candidate& candidate, const TaskKind& kind) {
  const Process* const parent = find(candidate.parent);
  return parent != nullptr && parent->failed_commands.contains(kind.command);
}

void JobProcesses::note_ordinary(const Candidate& candidate, std::optional<TaskKind> kind,
                                 bool is_nested) {
  Process* const process = find(candidate.pid);
  if (process == nullptr || process->kind) return;
  if (is_nested) {
    process->build_tool = candidate.build_tool;
  } else if (kind) {
    process->kind = kind;
    process->began_ns = now_ns(CLOCK_REALTIME);
    ++ordinary_[process->job->job()];
  } else {
    set_unseen(*process, true);
  }
}

void JobProcesses::note_start(const Candidate& candidate) {
  if (Process* const parent = find(candidate.parent)) parent->has_tasks = true;
}

void JobProcesses::note_gain(const Candidate& candidate) {
  Process* const parent = find(candidate.parent);
  if (parent == nullptr) return;
  parent->has_spread = true;
  if (std::exchange(parent->spreads, true) == true) return;
  if (drivers_.size() >= kMostDrivers) drivers_.clear();
  drivers_.insert({driver_key(*parent, ""), driver_key(*parent, arguments_(candidate.parent))});
}

JobProcesses::Process* JobProcesses::find(pid_t pid) {
  const auto found = processes_.find(pid);
  return found == processes_.end() ? nullptr : &found->second;
}

std::optional<Candidate> JobProcesses::take_exec(pid_t pid, Process& process,
                                                 std::int64_t when_ns) {
  const control::AddJob& job = *process.job;
  process.spreads.reset();
  if (process.was_candidate || process.run) return std::nullopt;
  Candidate candidate{pid, process.parent, process.job, process.command, "", job.run_on()};
  pid_t build_tool = std::exchange(process.build_tool, 0);
  if (build_tool == 0) build_tool = overlooking_ancestor(process);
  if (Process* const parent = find(process.parent)) {
    process.was_candidate = job.mode() == control::ALL || process.has_sibling || build_tool != 0 ||
                            spreads(process.parent, *parent);
    if (process.was_candidate && job.mode() == control::AUTO) {
      process.run = {driver_key(*parent, process.command), when_ns};
      process.was_candidate = !brief_.begin(*process.run);
    }
    set_unseen(process, !process.was_candidate);
    candidate.parent_command = parent->command;
    candidate.build_tool = build_tool != 0 ? build_tool : process.parent;
  } else if (pid == job.pid() && !job.first_on().empty()) {
    process.was_candidate = true;
    candidate.node = job.first_on();
  }
  return process.was_candidate ? std::optional(std::move(candidate)) : std::nullopt;
}

/// The first of a burst has no sibling yet, and an exec may be missed. If its siblings have become
/// tasks, what it starts at once is a candidate in its place. Gives their parent, or 0.
pid_t JobProcesses::overlooking_ancestor(const Process& process) {
  constexpr int kMostGenerations = 4;
  constexpr std::int64_t kAtOnceNs = 1'000'000'000;
  const Process* at = find(process.parent);
  for (int i = 0; i < kMostGenerations && at != nullptr && at->is_unseen; ++i) {
    if (process.forked_ns - at->forked_ns > kAtOnceNs) break;
    const pid_t above = at->parent;
    at = find(above);
    if (at != nullptr && at->has_tasks) return above;
  }
  return 0;
}

void JobProcesses::remove(pid_t pid, std::optional<std::int64_t> ended_ns) {
  Process* const process = find(pid);
  if (process == nullptr) return;
  set_unseen(*process, false);
  if (process->run) brief_.end(*process->run, ended_ns.value_or(0));
  if (Process* const parent = find(process->parent)) {
    parent->children = std::max(parent->children - 1, 0);
    parent->has_spread = parent->has_spread || process->has_spread;
  }
  if (process->kind && --ordinary_[process->job->job()] == 0) ordinary_.erase(process->job->job());
  if (process->kind && !process->has_spread && ended_ns > process->began_ns)
    kinds_.add_ordinary_run(*process->kind,
                            std::chrono::nanoseconds(*ended_ns - process->began_ns));
  processes_.erase(pid);
}

void JobProcesses::set_unseen(Process& process, bool is_unseen) {
  Process* const parent = find(process.parent);
  if (std::exchange(process.is_unseen, is_unseen) != is_unseen && parent != nullptr)
    parent->unseen_children += is_unseen ? 1 : -1;
}

// The name spares reading the command line of every shell.
bool JobProcesses::spreads(pid_t pid, Process& process) {
  if (!process.spreads)
    process.spreads = drivers_.contains(driver_key(process, "")) &&
                      drivers_.contains(driver_key(process, arguments_(pid)));
  return *process.spreads;
}

std::uint64_t JobProcesses::driver_key(const Process& process, const std::string& arguments) {
  return checksum(process.command + "/" + arguments) + process.job->uid();
}

}  // namespace drover::tasks
