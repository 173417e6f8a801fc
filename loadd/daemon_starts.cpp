// What loadd does between two periods, for programs that jobs have just started.
#include <algorithm>
#include <set>
#include <utility>

#include "common/local/states.h"
#include "loadd/daemon.h"

namespace drover {
namespace {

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
  for (const MoveOrder& move :
       scheduler_.take_glance(last_list_, list, exits_.follow(list), nodes_if_member()))
    order(move);
  await_execs();
  queue_.start_soon();
}

/// Asks anew if other programs are of interest now. migrated tells of no others: a configure script
/// executes thousands.
void LoadDaemon::await_execs() {
  std::vector<ProgramHistory::Program> programs = scheduler_.placed_at_exec();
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
  for (const MoveOrder& move : scheduler_.take_execs(Clock::now(), list, nodes_to_choose()))
    order(move);
}

}  // namespace drover
