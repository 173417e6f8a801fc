// What loadd does between two periods, for programs that jobs have just started.
#include <algorithm>
#include <cerrno>
#include <csignal>
#include <set>
#include <utility>

#include "common/local/states.h"
#include "loadd/daemon.h"

namespace drover {
namespace {

/// CPU seconds after which a program does not only wait for others that it has started.
constexpr double kStartIsAtWork = 0.05;
/// And after which it is a job like any other.
constexpr double kStartIsOver = 1;

bool has_place_by_user(const local::Job& job) { return !job.run_on().empty() || job.best(); }

/// There are tasks, and all other processes are parents.
bool has_only_tasks_at_work(const local::JobList& list) {
  const auto is_task = [](const local::Job& job) {
    return job_status_named(job.state()) == JobStatus::kTask;
  };
  std::set<pid_t> parents;
  for (const local::Job& job : list.jobs()) parents.insert(job.started_by());
  return std::ranges::any_of(list.jobs(), is_task) &&
         std::ranges::all_of(list.jobs(), [&](const local::Job& job) {
           return is_task(job) || parents.contains(job.pid());
         });
}

}  // namespace

/// Asked at most once a beat: a job may start thousands of programs a second.
void LoadDaemon::await_starts() {
  if (std::exchange(awaiting_, true)) return;
  local::Request request;
  request.mutable_await_start()->set_after(starts_);
  calls_.ask(
      request,
      [this](const Result<MigratedCalls::Replies>& told) {
        awaiting_ = false;
        if (!told) return;
        starts_ = told->front().starts().count();
        jobs_have_started();
      },
      kForMoves);
}

void LoadDaemon::jobs_have_started() {
  last_started_ = Clock::now();
  if (!looks_) looks_ = loop_->every(kLooks, [this] { look_for_started(); });
}

void LoadDaemon::look_for_started() {
  if (asking_ || looking_ || !pace_.take_look(Clock::now() - last_list_, load_)) return;
  looking_ = true;
  local::Request request = list_request();
  request.mutable_list_jobs()->set_without_adoptable(true);
  calls_.ask(
      request,
      [this](const Result<MigratedCalls::Replies>& listed) {
        looking_ = false;
        if (listed) glance_at_jobs(merged(*listed));
      },
      kSoon);
}

void LoadDaemon::glance_at_jobs(local::JobList list) {
  if (has_only_tasks_at_work(list)) looks_.reset();
  std::set<pid_t> listed;
  for (const local::Job& job : list.jobs()) listed.insert(job.pid());
  for (const local::Job& job : adoptable_.jobs())
    if (!listed.contains(job.pid())) *list.add_jobs() = job;
  last_list_ = Clock::now();
  forget_ended();
  balancer_.accounts().update(Clock::now(), list);
  programs_.update(list, exits_.follow(list));
  await_execs();
  if (!port_ || port_->gossip().fenced()) return;
  std::vector<JobFigures> jobs = watch_.glance(Clock::now(), list);
  for (JobFigures& job : jobs) complete(job);
  place_as_asked(list, jobs, Asked::kNode);
  for (const MoveOrder& move : balancer_.decide_for_started(Clock::now(), nodes_to_choose(), jobs))
    order(move);
  place_as_asked(list, jobs, Asked::kBest);
  queue_.start_soon();
}

/// Asks anew if other programs are of interest now. migrated tells of no others: a configure script
/// executes thousands.
void LoadDaemon::await_execs() {
  std::vector<ProgramHistory::Program> programs = programs_.placed_at_exec();
  if (programs == awaited_) return;
  local::Request request;
  local::AwaitExec& await = *request.mutable_await_exec();
  for (const auto& [uid, command] : programs) {
    local::AwaitExec::Program& program = *await.add_programs();
    program.set_uid(uid);
    program.set_command(command);
  }
  awaited_ = std::move(programs);
  calls_.ask(
      request,
      [this, question = ++exec_question_](const Result<MigratedCalls::Replies>& told) {
        if (told) place_executed(merged(*told));
        if (question != exec_question_) return;
        awaited_.reset();
        if (told) await_execs();  // else with the next list
      },
      kForMoves);
}

void LoadDaemon::place_executed(const local::JobList& list) {
  if (list.jobs().empty() || !port_ || port_->gossip().fenced()) return;
  jobs_have_started();
  forget_ended();
  const std::vector<KnownNode> nodes = nodes_to_choose();
  for (const local::Job& job : list.jobs()) {
    programs_.executed(job);
    balancer_.accounts().update(Clock::now(), job);
    if (!programs_.is_placed_at_exec(job.pid())) continue;
    JobFigures figures = figures_of(job);
    complete(figures);
    if (!figures.at_home || !figures.settled || figures.is_brief) continue;
    if (has_place_by_user(job))
      place_as_asked(job, figures, nodes, /*at_exec=*/true);
    else if (const auto move = balancer_.place_at_exec(Clock::now(), nodes, figures))
      order(*move, /*at_exec=*/true);
  }
}

/// Programs that jobs have just begun go where their user has said for all that the job starts.
void LoadDaemon::place_as_asked(const local::JobList& list, const std::vector<JobFigures>& jobs,
                                Asked asked) {
  std::vector<KnownNode> nodes;
  for (const local::Job& job : list.jobs()) {
    const ProgramHistory::Run run = programs_.run_of(job.pid());
    const bool named = !job.run_on().empty();
    const bool at_work =
        run.used >= kStartIsAtWork || (named && programs_.is_placed_at_exec(job.pid()));
    if (!has_place_by_user(job) || named != (asked == Asked::kNode) || run.placed || !at_work ||
        job.is_brief() || job_status_named(job.state()) != JobStatus::kHome)
      continue;
    if (nodes.empty()) nodes = nodes_to_choose();
    JobFigures figures = *std::ranges::find(jobs, job.pid(), &JobFigures::pid);
    figures.promised = figures.lived + balancer_.settings().horizon;
    place_as_asked(job, figures, nodes, /*at_exec=*/false);
  }
}

void LoadDaemon::place_as_asked(const local::Job& job, const JobFigures& figures,
                                const std::vector<KnownNode>& nodes, bool at_exec) {
  const ProgramHistory::Run run = programs_.run_of(job.pid());
  if (run.placed) return;
  const bool best = job.run_on().empty();
  std::optional<std::string> target;
  if (!best || !at_exec)
    target = balancer_.place_started(Clock::now(), nodes, figures, job.run_on());
  else if (const auto move = balancer_.place_at_exec(Clock::now(), nodes, figures))
    target = move->target;
  // With -b it may be waiting for its calls to calm down. With -r it is tried until it is there.
  if (best && (target || run.used > kStartIsOver)) programs_.placed(job.pid());
  if (!target) return;
  order({job.pid(), *target,
         best ? "inherited from the job (mosrun -b)" : "inherited from the job (mosrun -r)"},
        at_exec);
}

/// The next program of a build is executed within milliseconds of the last one's end, and is to get
/// its place. Signal 0 only asks (kill(2)); EPERM means that the process exists.
void LoadDaemon::forget_ended() {
  balancer_.forget_ended(Clock::now(),
                         [](pid_t pid) { return ::kill(pid, 0) == 0 || errno != ESRCH; });
}

}  // namespace drover
