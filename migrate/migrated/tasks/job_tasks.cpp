#include "migrate/migrated/tasks/job_tasks.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/log.h"
#include "common/process/proc_status.h"
#include "migrate/migrated/moves/move_rules.h"
#include "migrate/migrated/tasks/task_places.h"
#include "migrate/process_tree.h"

namespace drover {

JobTasks::JobTasks(NodeContext& context, Children& children, JobRegistry& jobs,
                   DescendantWatch& descendants, PlaceHandshake& handshake, Questions& questions,
                   Journal& journal)
    : context_(context),
      jobs_(jobs),
      descendants_(descendants),
      handshake_(handshake),
      loans_(context, questions),
      running_(jobs, journal),
      taskd_(context, children,
             {.told = [this](const tasks::control::Event& event) { take(event); },
              .gone = [this] { taskd_gone(); }}),
      added_(context.loop) {
  jobs.lineage().ask_about_tasks([this](pid_t pid) { return holds(pid); });
}

Status JobTasks::are_possible(uid_t uid) const {
  const DaemonSettings& settings = context_.settings;
  if (uid == 0 && !settings.allow_root_jobs) return refusal("the job runs as root");
  const bool has_target =
      std::ranges::any_of(context_.membership->members(), [&](const Member& member) {
        return member.name != settings.node && check_move_target(context_, member.name);
      });
  return has_target ? Status{} : refusal("there is no other node to which jobs may go");
}

void JobTasks::add(const Job& job, const std::string& first_on) {
  if (job.options.has_tasks()) start_taskd(&job);
  announce(job, first_on, /*with_descendants=*/job.is_starting);
}

void JobTasks::when_added(pid_t pid, std::function<void()> then) {
  if (!unanswered_.contains(pid)) return then();
  added_.await(pid, [this, pid, then = std::move(then)] {
    if (unanswered_.contains(pid))
      log_info("job {}: taskd is late, so its first commands may run at home", pid);
    then();
  });
}

void JobTasks::options_changed(const Job& job) {
  if (job.options.tasks == TaskMode::kOff) return;
  if (taskd_.pid() == 0) return resume();
  announce_trees([&](const Job& other) { return descends_from(other.pid, job.pid); });
}

void JobTasks::resume() {
  const auto has_tasks = [this](const JobPtr& job) {
    return job->options.has_tasks() && are_possible(job->uid);
  };
  if (std::ranges::any_of(jobs_.jobs(), has_tasks)) start_taskd(nullptr);
}

bool JobTasks::holds(pid_t pid) const {
  if (taskd_.pid() == 0) return false;
  const auto status = ProcStatus::read(pid);
  return status && taskd_.is_holder(static_cast<pid_t>(status->decimal("TracerPid").value_or(0)));
}

bool JobTasks::holds(const ProcessStatus& process) const {
  return running_.contains(process.pid) || taskd_.is_holder(process.tracer);
}

bool JobTasks::is_brief(const ProcessStatus& process) const {
  constexpr std::uint64_t kMostCpuNs = 200'000'000;
  const Lineage::Member* const member = jobs_.lineage().find(process.pid, process.start_ticks);
  return member != nullptr && member->is_brief && process.cpu_ns < kMostCpuNs &&
         (!member->has_record() || member->job->moves == 0);
}

void JobTasks::when_released(pid_t pid, std::function<void()> then) {
  awaiting_release_.emplace(pid, std::move(then));
  check_releases_soon();
}

/// Unless it runs, or has just failed. It is told of all jobs but `except`.
void JobTasks::start_taskd(const Job* except) {
  if (taskd_.pid() != 0 || restart_.active()) return;
  if (const Status started = taskd_.start(); !started) {
    log_warn_about("taskd", "jobs run without tasks: {}", started.error().message());
    return start_later();
  }
  announce_trees([except](const Job& job) { return &job != except; });
}

void JobTasks::start_later() {
  restart_ = context_.loop.after(kRestartPause, [this] {
    restart_.reset();
    resume();
  });
}

/// The oldest first, so that the options of a job within another have the last word.
void JobTasks::announce_trees(const std::function<bool(const Job&)>& wanted) {
  std::vector<JobPtr> all = jobs_.jobs();
  std::ranges::stable_sort(all, {}, &Job::start_ticks);
  for (const JobPtr& job : all)
    if (job->root && wanted(*job) && is_alive(*job)) announce(*job, "", /*with_descendants=*/true);
}

void JobTasks::announce(const Job& job, const std::string& first_on, bool with_descendants) {
  if (taskd_.pid() == 0) return;
  const JobOptions& options = job.options;
  tasks::control::Order order;
  tasks::control::AddJob& add = *order.mutable_add_job();
  add.set_job(job.root->id);
  add.set_outermost_job(job.root->outermost ? job.root->outermost->id : job.root->id);
  const auto& parents = context_.settings.task_parents;
  add.mutable_parents()->Assign(parents.begin(), parents.end());
  add.set_pid(job.pid);
  add.set_uid(job.uid);
  if (options.has_tasks() && are_possible(job.uid))
    add.set_mode(options.tasks == TaskMode::kAll ? tasks::control::ALL : tasks::control::AUTO);
  add.mutable_only_nodes()->Assign(options.only_nodes.begin(), options.only_nodes.end());
  add.set_run_on(options.tasks_on);
  add.set_first_on(first_on);
  add.set_memory_bytes(options.memory_bytes);
  add.set_waits_for_places(context_.settings.waits_for_places);
  add.set_with_descendants(with_descendants);
  unanswered_.insert(job.pid);
  taskd_.send(order);
}

void JobTasks::send_recall(pid_t pid, const std::string& node, const std::string& why) {
  tasks::control::Order order;
  order.mutable_recall()->set_pid(pid);
  order.mutable_recall()->set_node(node);
  order.mutable_recall()->set_why(why);
  taskd_.send(order);
}

void JobTasks::stop_following(pid_t pid) {
  tasks::control::Order order;
  order.set_stop_following(pid);
  taskd_.send(order);
}

void JobTasks::send_turns(tasks::control::Turns turns) {
  tasks::control::Order order;
  *order.mutable_turns() = std::move(turns);
  taskd_.send(order);
}

void JobTasks::take(const tasks::control::Event& event) {
  switch (event.event_case()) {
    case tasks::control::Event::kJobAdded:
      if (unanswered_.extract(event.job_added()) && !unanswered_.contains(event.job_added()))
        added_.has_come(event.job_added());
      return;
    case tasks::control::Event::kWantChannel:
      return open_channel(event.want_channel());
    case tasks::control::Event::kTask:
      if (event.task().state() == tasks::control::Task::STARTED)
        descendants_.catch_up_with(event.task().pid());
      running_.take(event.task());
      if (awaiting_release_.contains(event.task().pid())) check_releases_soon();
      return;
    case tasks::control::Event::kBrief:
      descendants_.catch_up_with(event.brief());
      return jobs_.lineage().note_brief(event.brief());
    case tasks::control::Event::kWaits:
      descendants_.catch_up_with(event.waits().pid());
      jobs_.lineage().note_wait_at_exec(
          event.waits().pid(),
          Lineage::HeldCommand{
              EventLoop::Clock::now() - std::chrono::nanoseconds(event.waits().held_ns()),
              event.waits().peak_bytes(), event.waits().is_recipe()});
      return on_wait_();
    case tasks::control::Event::kGoesOn:
      return jobs_.lineage().note_wait_at_exec(event.goes_on(), std::nullopt);
    case tasks::control::Event::kSecondRun:
      return running_.take(event.second_run());
    case tasks::control::Event::kDeclined:
      return running_.take(event.declined());
    case tasks::control::Event::kTaskUse:
      return running_.take(event.task_use());
    case tasks::control::Event::EVENT_NOT_SET:
      return log_warn("taskd: unknown message");
  }
}

void JobTasks::open_channel(const tasks::control::WantChannel& wanted) {
  const auto answer = [this, wanted, asker = taskd_.pid()](Result<PlaceChannel> place) {
    if (taskd_.pid() != asker) return;
    tasks::control::Order order;
    tasks::control::Channel& channel = *order.mutable_channel();
    channel.set_request(wanted.request());
    if (place) {
      channel.set_key(place->key);
      channel.set_lender(loans_.arrange({wanted.uid(), "", wanted.node(), 1}));
      return taskd_.send(order, std::move(place->socket));
    }
    channel.set_error(place.error().message());
    log_info_about(wanted.node(), "cannot send tasks to {}: {}", wanted.node(), channel.error());
    taskd_.send(order);
  };
  request_task_place(context_, handshake_, wanted, answer);
}

void JobTasks::taskd_gone() {
  running_.discard_all();
  jobs_.lineage().note_wait_at_exec(0, std::nullopt);
  for (const pid_t pid : std::exchange(unanswered_, {})) added_.has_come(pid);
  check_releases_soon();
  start_later();
}

void JobTasks::check_releases_soon() {
  if (!release_check_.active())
    release_check_ = context_.loop.after(kReleaseCheck, [this] { check_releases(); });
}

void JobTasks::check_releases() {
  release_check_.reset();
  std::vector<std::function<void()>> due;
  std::erase_if(awaiting_release_, [&](const auto& entry) {
    if (running_.contains(entry.first)) return false;
    const bool is_held = holds(entry.first);
    if (is_held)
      check_releases_soon();
    else
      due.push_back(entry.second);
    return !is_held;
  });
  for (const auto& then : due) then();
}

}  // namespace drover
