#include "migrate/migrated/tasks/running_tasks.h"

#include <fmt/format.h>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "common/log.h"
#include "migrate/move_trace.h"

namespace drover {

void RunningTasks::take(const tasks::control::Task& event) {
  if (event.state() == tasks::control::Task::STARTED)
    started(event);
  else
    ended(event);
  journal_.count_tasks(running_.size());
}

void RunningTasks::take(const tasks::control::SecondRun& event) {
  const auto found = repeated_.extract(event.pid());
  if (!found || event.difference().empty()) return;
  const auto& [job, command, terminal] = found.mapped();
  const std::string words = command + ": " + plain_words(event.difference(), kMostReasonBytes);
  log_info("task {}: {}", event.pid(), words);
  for (JobUsage* usage : job->usages()) usage->tasks().add_unsteady(words);
  terminal.say(
      fmt::format("drover: {}: a failed task was run again: {}; its kind gets no more tasks",
                  event.pid(), words));
}

void RunningTasks::take(const tasks::control::Declined& event) {
  const JobPtr job = jobs_.find(event.job());
  if (!job) return;
  const std::string why = plain_words(event.why(), kMostReasonBytes);
  log_debug("job {}: no task: {}", job->pid, why);
  const Reason reason = event.code().empty() ? Reason::kNoTask : reason_named(event.code());
  for (JobUsage* usage : job->usages()) usage->tasks().note_why_none({reason, why});
}

void RunningTasks::take(const tasks::control::TaskUse& event) {
  const auto found = running_.find(event.pid());
  if (found == running_.end()) return;
  local::TaskUse& use = found->second.use.emplace();
  use.set_cpu_ns(event.cpu_ns());
  use.set_rss_bytes(event.rss_bytes());
  *use.mutable_programs() = event.programs();
}

const local::TaskUse* RunningTasks::use_of(pid_t pid) const {
  const auto found = running_.find(pid);
  if (found == running_.end()) return nullptr;
  const std::optional<local::TaskUse>& use = found->second.use;
  return use ? &*use : nullptr;
}

void RunningTasks::discard_all() {
  repeated_.clear();
  tasks::control::Task event;
  event.set_state(tasks::control::Task::DISCARDED);
  event.set_cause("lost");
  event.set_why("taskd has exited");
  while (!running_.empty()) {
    event.set_pid(running_.begin()->first);
    take(event);
  }
}

std::map<std::string, std::uint32_t> RunningTasks::by_node() const {
  std::map<std::string, std::uint32_t> counts;
  for (const auto& [pid, task] : running_) ++counts[task.run.node()];
  return counts;
}

void RunningTasks::add_to(Remaining& remaining) const {
  for (const auto& [pid, task] : running_) {
    remaining.moving = true;
    remaining.words.push_back(fmt::format("process {} is a task on {}", pid, task.run.node()));
  }
}

void RunningTasks::started(const tasks::control::Task& event) {
  Lineage& lineage = jobs_.lineage();
  const Lineage::Member* const member = lineage.find(event.pid(), 0);
  Running& task = running_[event.pid()];
  task.run.set_node(event.node());
  task.run.set_began_us(now_ns(CLOCK_REALTIME) / 1000);
  task.member = member != nullptr ? member->number : 0;
  task.job = member != nullptr ? lineage.job_of(*member) : jobs_.find(event.job());
  if (member != nullptr) task.shell_command = member->shell_command;
  lineage.note_task(task.member, task.run);
  if (!task.job) return;
  for (JobUsage* usage : task.job->usages(task.shell_command))
    usage->add_task(event.pid(), task.run, event.command(), jobs_.placement());
}

void RunningTasks::ended(const tasks::control::Task& event) {
  using Told = tasks::control::Task;
  const auto found = running_.extract(event.pid());
  if (!found) return;
  auto& [run, member, job, shell_command, use] = found.mapped();
  run.set_state(event.state() == Told::COMMITTED ? local::TaskRun::COMMITTED
                : event.state() == Told::FAILED  ? local::TaskRun::FAILED
                                                 : local::TaskRun::DISCARDED);
  run.set_ended_us(now_ns(CLOCK_REALTIME) / 1000);
  run.set_cause(event.cause());
  run.set_why(plain_words(event.why(), kMostReasonBytes));
  run.set_cpu_ns(event.cpu_ns());
  run.set_bytes(event.bytes());
  jobs_.lineage().note_task(member, run);
  journal_.ended(run);
  if (event.state() == Told::FAILED)
    log_warn_about("tasks", "task {} failed in its commit: {}", event.pid(), run.why());
  else if (event.state() == Told::DISCARDED)
    log_debug("task {} on {} discarded: {}", event.pid(), run.node(), run.why());
  if (log_enabled(LogLevel::kDebug))
    log_exceptions(fmt::format("task {} on {}", event.pid(), run.node()), event.exceptions());
  if (!job) return;
  for (JobUsage* usage : job->usages(shell_command))
    usage->add_task(event.pid(), run, event.command(), jobs_.placement(), event.system_ns());
  if (const JobPtr record = jobs_.find(job->id)) record->task_cpu_ns += run.cpu_ns();
  if (event.is_second_run_watched()) await_second_run(event, job);
}

// The standard error of a line of mosrun -S may be collected in a file.
void RunningTasks::await_second_run(const tasks::control::Task& event,
                                    const std::shared_ptr<const Job>& job) {
  const JobPtr outermost =
      job->root && job->root->outermost ? jobs_.find(job->root->outermost->id) : nullptr;
  auto terminal =
      JobStderr::of(outermost && outermost->uid == job->uid ? *outermost : *job, Notice::kGoesOn);
  repeated_.insert_or_assign(event.pid(), Repeated{job, plain_words(event.command()),
                                                   terminal ? *std::move(terminal) : JobStderr()});
}

}  // namespace drover
