#include "migrate/tasks/holder/job_processes.h"

#include <algorithm>

#include "common/clock.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

bool is_parent_of_tasks(const control::AddJob& job, const std::string& command) {
  return std::ranges::count(job.parents(), command) > 0;
}

}  // namespace

void JobProcesses::add(const std::shared_ptr<const control::AddJob>& job, pid_t pid,
                       const std::string& command) {
  remove(pid, 0);
  if (job->mode() == control::OFF) return;
  Process& process = processes_[pid];
  process.job = job;
  process.command = command;
}

std::optional<Candidate> JobProcesses::take(const ProcessEvent& event) {
  if (event.kind == ProcessEvent::Kind::kExec) {
    Process* const process = find(event.pid);
    return process != nullptr ? take_exec(event, *process) : std::nullopt;
  }
  remove(event.pid, event.when_ns);
  Process* const parent = event.kind == ProcessEvent::Kind::kFork ? find(event.parent) : nullptr;
  if (parent == nullptr) return std::nullopt;
  Process& child = processes_[event.pid];
  child.job = parent->job;
  child.parent = event.parent;
  child.command = parent->command;
  child.has_no_tasks = parent->has_no_tasks;
  return std::nullopt;
}

std::vector<pid_t> JobProcesses::pids() const {
  std::vector<pid_t> all;
  for (const auto& [pid, process] : processes_) all.push_back(pid);
  return all;
}

const control::AddJob* JobProcesses::job_of(pid_t pid) {
  const Process* const process = find(pid);
  return process != nullptr && !process->has_no_tasks ? process->job.get() : nullptr;
}

bool JobProcesses::is_task_parent(pid_t pid) {
  const control::AddJob* const job = job_of(pid);
  return job != nullptr && is_parent_of_tasks(*job, command_of(pid, *find(pid)));
}

int JobProcesses::ordinary_beside(const Candidate& candidate) const {
  constexpr int kMostAncestors = 32;  // reused pids may form a cycle
  const auto of_job = ordinary_.find(candidate.job->job());
  int others = of_job != ordinary_.end() ? of_job->second : 0;
  auto above = processes_.find(candidate.parent);
  for (int i = 0; i < kMostAncestors && above != processes_.end(); ++i) {
    others -= above->second.is_ordinary ? 1 : 0;
    above = processes_.find(above->second.parent);
  }
  return std::max(others, 0);
}

void JobProcesses::note_ordinary(pid_t pid, std::optional<ProgramKey> kind) {
  Process* const process = find(pid);
  if (process == nullptr || std::exchange(process->is_ordinary, true)) return;
  process->kind = kind;
  process->began_ns = now_ns(CLOCK_REALTIME);
  ++ordinary_[process->job->job()];
  ordinary_by_start_.emplace(process->began_ns, pid);
}

int JobProcesses::ordinary_of_others(const Candidate& candidate) const {
  constexpr std::int64_t kLatelyNs = 2'000'000'000;
  const auto first = ordinary_by_start_.lower_bound({now_ns(CLOCK_REALTIME) - kLatelyNs, 0});
  return static_cast<int>(std::count_if(first, ordinary_by_start_.end(), [&](const auto& one) {
    return processes_.at(one.second).job->outermost_job() != candidate.job->outermost_job();
  }));
}

void JobProcesses::note_nested(pid_t pid, std::optional<ProgramKey> kind) {
  Process* const process = find(pid);
  if (process == nullptr || process->is_ordinary) return;
  process->kind = kind;
  process->began_ns = now_ns(CLOCK_REALTIME);
}

void JobProcesses::forbid_tasks(pid_t pid) {
  if (Process* const process = find(pid)) process->has_no_tasks = true;
}

JobProcesses::Process* JobProcesses::find(pid_t pid) {
  const auto found = processes_.find(pid);
  return found == processes_.end() ? nullptr : &found->second;
}

// A program that is itself a parent of tasks stays: within a task its children would share one
// node.
std::optional<Candidate> JobProcesses::take_exec(const ProcessEvent& event, Process& process) {
  const control::AddJob& job = *process.job;
  const bool is_first = !std::exchange(process.has_executed, true);
  process.script = !is_first && is_parent_of_tasks(job, process.command) ? process.command : "";
  process.command = event.command;
  if (!is_first || process.has_no_tasks) return std::nullopt;
  Candidate candidate{event.pid, process.parent, process.job, process.command, "", job.run_on()};
  if (event.pid == job.pid() && !job.first_on().empty()) {
    candidate.node = job.first_on();
    return candidate;
  }
  Process* const parent = find(process.parent);
  if (parent == nullptr || is_parent_of_tasks(job, process.command)) return std::nullopt;
  candidate.parent_command = command_of(process.parent, *parent);
  if (job.mode() == control::ALL) return candidate;
  if (!is_parent_of_tasks(job, candidate.parent_command)) return std::nullopt;
  process.run = {checksum(candidate.parent_command + "/" + process.command) + job.uid(),
                 event.when_ns};
  if (!brief_.begin(*process.run)) return candidate;
  note_ordinary(event.pid, std::nullopt);
  return std::nullopt;
}

/// A script that begins with "#!/usr/bin/env perl", as GNU parallel does, soon has the name of its
/// interpreter, and its own among the arguments.
const std::string& JobProcesses::command_of(pid_t pid, Process& process) {
  if (const std::string script = std::exchange(process.script, "");
      !script.empty() && arguments_(pid).find("/" + script + '\0') != std::string::npos)
    process.command = script;
  return process.command;
}

/// `ended_ns`: 0 if it is not known.
void JobProcesses::remove(pid_t pid, std::int64_t ended_ns) {
  Process* const process = find(pid);
  if (process == nullptr) return;
  ordinary_by_start_.erase({process->began_ns, pid});
  if (process->run) brief_.end(*process->run, ended_ns);
  if (process->is_ordinary && --ordinary_[process->job->job()] == 0)
    ordinary_.erase(process->job->job());
  if (process->kind && ended_ns > process->began_ns)
    kinds_.add_ordinary_run(*process->kind, std::chrono::nanoseconds(ended_ns - process->began_ns));
  processes_.erase(pid);
}

}  // namespace drover::tasks
