#include "migrate/migrated/requests/job_requests.h"

#include <unistd.h>

#include <chrono>
#include <ctime>
#include <optional>
#include <string>
#include <utility>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "common/local/messages.h"
#include "common/local/on_loss.h"
#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/jobs/automatic_moves.h"
#include "migrate/migrated/jobs/awaited_jobs.h"
#include "migrate/migrated/jobs/lost_processes.h"
#include "migrate/migrated/moves/move_rules.h"
#include "migrate/migrated/requests/done_reply.h"
#include "migrate/process_status.h"
#include "migrate/process_tree.h"

namespace drover {
namespace {

/// Each listing of jobs has them all.
constexpr int kMostNamedNodes = 1000;

/// Whether it has only just begun, and is theirs.
bool may_yet_register(const PeerCredentials& who, pid_t pid) {
  const auto process = read_process(pid);
  if (!process || (who.uid != 0 && who.uid != process->uids[0])) return false;
  const std::chrono::nanoseconds up(now_ns(CLOCK_BOOTTIME));
  const std::chrono::duration<double> began(static_cast<double>(process->start_ticks) /
                                            static_cast<double>(::sysconf(_SC_CLK_TCK)));
  return up - began < AwaitedJobs::kPatience;
}

}  // namespace

void JobRequests::register_job(const PeerCredentials& who, const local::RegisterJob& request,
                               LocalServer::Answer answer) {
  auto replies = make_job(who, request);
  tasks_.when_added(request.restored_pid() != 0 ? request.restored_pid() : who.pid,
                    [this, who, request, replies = std::move(replies), answer = std::move(answer)] {
                      checkpoints_.answer_registration(who, request, replies, answer);
                    });
}

Result<LocalServer::Replies> JobRequests::make_job(const PeerCredentials& who,
                                                   const local::RegisterJob& request) {
  DROVER_CHECK(check_verb(permissions_.caller(who, who.uid), Verb::kRegisterJob));
  if (who.pid <= 0) return refusal("runs outside this node's pid namespace");
  DROVER_TRY(JobOptions options, options_of(request));
  const auto cpu =
      context_.cpus.for_job(request.cpu(), *context_.membership, context_.settings.send_zones);
  if (!cpu) return cpu.error().within("--cpu");
  options.cpu_level = cpu->level;
  options.standard_error = StandardError::of(who.pid);
  // The socket tells who connected. It may have been handed on, and the pid be another's by now.
  const bool is_restored = request.restored_pid() != 0;
  DROVER_TRY(const ProcessStatus process,
             read_process(is_restored ? request.restored_pid() : who.pid));
  if ((who.uid != 0 && process.uids[0] != who.uid) || !descends_from(process.pid, who.pid))
    return denied("a process can only register itself as a job");
  const auto outer = jobs_.discipline_of(process.pid);
  const bool had_tasks = outer && (*outer)->options.tasks != TaskMode::kOff;
  if (request.has_checkpoints()) {
    DROVER_CHECK(checkpoints_.check_plan(process, request));
  } else if (is_restored || options.on_loss == OnLoss::kRestart) {
    return invalid_input("a restart requires checkpoints");
  } else if (outer && (*outer)->options.on_loss == OnLoss::kRestart &&
             options.on_loss == OnLoss::kHold) {
    options.on_loss = OnLoss::kRestart;  // it is a part of that job's checkpoints
  }
  DROVER_TRY(const Why no_tasks_why, add_task_options(request, process, options));
  descendants_.start();
  descendants_.catch_up_with(process.pid);  // for the job around this one
  DROVER_TRY(const JobPtr job, ends_.watched(jobs_.add(process.pid, options)));
  if (request.is_line() && outer && (*outer)->root != job->root) job->root->sweep = (*outer)->root;
  job->is_starting = request.has_checkpoints();
  for (JobUsage* usage : job->usages()) usage->tasks().note_why_none(no_tasks_why);
  if (request.has_checkpoints()) checkpoints_.add(*job, who.pid, request, *cpu);
  start(*job, request, had_tasks);
  if (is_restored) {
    note_restart(jobs_, *job);
    starts_.runs_when_closed(*job, who.pid);
    descendants_.scan();
  } else {
    starts_.has_registered(process.pid);
  }
  local::Reply reply;
  reply.mutable_registered()->set_job(job->id);
  reply.mutable_registered()->set_masked_features(to_field(cpu->masked.encode()));
  return LocalServer::Replies{std::move(reply)};
}

/// All but the level of the CPU, and tasks.
Result<JobOptions> JobRequests::options_of(const local::RegisterJob& request) const {
  JobOptions options;
  options.never_automatic = request.never_automatic();
  options.memory_bytes = request.memory_bytes();
  options.cpus = request.cpus();
  options.keep_memory = request.keep_memory();
  options.synchronous = request.synchronous();
  options.is_wide = request.is_wide();
  if (!request.protect().empty()) {
    DROVER_TRY(options.protect, protect_mode_named(request.protect()));
  }
  if (!request.on_loss().empty()) {
    DROVER_TRY(options.on_loss, on_loss_named(request.on_loss()));
  }
  if (request.only_nodes_size() > kMostNamedNodes) return invalid_input("too many nodes specified");
  for (const std::string& node : request.only_nodes()) {
    if (!context_.membership->active(node))
      return invalid_input(plain_words(node) + " is not a node of the cluster");
    options.only_nodes.push_back(node);
  }
  const std::string& start_on = request.start_on();
  const bool at_home =
      start_on.empty() || start_on == kHomeTarget || start_on == context_.settings.node;
  if (!at_home && !context_.membership->active(start_on))
    return invalid_input(plain_words(start_on) + " is not a node of the cluster");
  options.best = request.best();
  if (!at_home && !options.best) options.run_on = start_on;
  return options;
}

/// Gives what its report is to say if it has no tasks.
Result<Why> JobRequests::add_task_options(const local::RegisterJob& request,
                                          const ProcessStatus& process, JobOptions& options) const {
  DROVER_TRY(const TaskMode mode,
             task_mode_named(request.tasks().empty() ? "off" : request.tasks()));
  if (request.has_checkpoints() || checkpoints_.covers(process.pid))
    return Why(Reason::kNoTask, "the job has checkpoints");
  if (mode == TaskMode::kOff) return Why(Reason::kTasksOff);
  if (const Status may = tasks_.are_possible(process.owner()); !may)
    return Why(Reason::kNoTask, may.error().message());
  options.tasks = mode;
  options.tasks_on = options.run_on;
  // The children of a process that is away cannot be caught.
  if (!request.is_line()) options.run_on.clear();
  if (!options.has_tasks())
    return Why(Reason::kLocked, "the job is not placed automatically (mosrun -l)");
  if (request.is_line()) return Why(Reason::kNoTask, "its lines started at home");
  if (mode == TaskMode::kAll) return Why(Reason::kNoTask, "no child was caught at its exec");
  return Why(Reason::kNoTaskParent);
}

/// `had_tasks`: the process had, before it became this job.
void JobRequests::start(Job& job, const local::RegisterJob& request, bool had_tasks) {
  const std::string& node = request.start_on();
  const bool is_task = request.is_line() && job.options.has_tasks() && node != kHomeTarget &&
                       node != context_.settings.node;
  if (job.options.has_tasks() || had_tasks) tasks_.add(job, is_task ? node : "");
  if (!node.empty() && (request.is_line() || job.options.tasks_on.empty()))
    starts_.start_on(job, node);
}

void JobRequests::migrate_job(const PeerCredentials& who, const local::MigrateJob& request,
                              LocalServer::Answer answer) {
  const auto known = resolver_.attributes_of(request.pid());
  const std::optional<uid_t> owner = known ? std::optional(known->owner) : std::nullopt;
  const bool automatic = permissions_.caller(who, owner) == Caller::kLoadd;
  const bool awaits_program = !automatic && (known ? starts_.is_about_to_exec(request.pid())
                                                   : may_yet_register(who, request.pid()));
  if (awaits_program)
    return starts_.await_program(
        request.pid(), [this, who, request, answer] { migrate_job(who, request, answer); });
  const Verb verb = automatic ? Verb::kMoveAutomatically : Verb::kMigrateJob;
  if (const Status may = permissions_.check_process(who, verb, request.pid(), owner); !may)
    return answer(may.error());
  if (automatic) {
    if (!known) return answer(known.error());
    const Status may = check_automatic_move(known->options, context_.policy, request.target(),
                                            context_.settings.node);
    if (!may) return answer(may.error());
  }
  if (tasks_.holds(request.pid())) {
    if (automatic) return answer(try_again("runs as a task"));
    return migrate_task(who, request, std::move(answer));
  }
  if (const auto process = read_process(request.pid());
      automatic && process && tasks_.is_brief(*process))
    return answer(try_again("is expected to end at once"));
  const auto job =
      known ? resolver_.job_of(request.pid()) : resolver_.adopt_by_hand(who, request.pid());
  if (!job) return answer(job.error());
  const MoveReason reason = automatic && !request.reason().empty()
                                ? MoveReason::automatic(plain_words(request.reason()))
                                : MoveReason::asked();
  const JobPtr adopted = known ? nullptr : *job;
  const bool at_exec = automatic && request.at_exec();
  moves_.migrate(*job, request.target(), reason,
                 [this, adopted, answer](Result<local::Migrated> moved) {
                   if (adopted) ends_.disown_if_unmoved(adopted);
                   if (!moved) return answer(moved.error());
                   local::Reply reply;
                   *reply.mutable_migrated() = *moved;
                   answer(LocalServer::Replies{std::move(reply)});
                 },
                 {.at_exec = at_exec,
                  .more_follow = at_exec,
                  .at_once = automatic && request.at_once(),
                  .limits_pause = automatic});
}

void JobRequests::migrate_task(const PeerCredentials& who, const local::MigrateJob& request,
                               LocalServer::Answer answer) {
  const std::string& home = context_.settings.node;
  const std::string to = request.target() == kHomeTarget ? home : request.target();
  if (const Status good = to == home ? Status{} : check_move_target(context_, to); !good)
    return answer(good.error());
  const auto* const member = jobs_.lineage().find(request.pid(), 0);
  LocalServer::Replies replies(1);
  local::Migrated& moved = *replies.back().mutable_migrated();
  moved.set_from(member != nullptr && member->is_task() ? member->tasks.back().node() : home);
  moved.set_to(to);
  if (to != home && to == moved.from()) return answer(std::move(replies));
  tasks_.recall(request.pid(), "it was recalled (mosmigrate)");
  tasks_.when_released(request.pid(), [this, who, request, replies, is_there = to == home,
                                       answer = std::move(answer)] {
    if (is_there) return answer(replies);
    migrate_job(who, request, answer);
  });
}

Result<LocalServer::Replies> JobRequests::cancel_move(const PeerCredentials& who, pid_t pid) {
  const auto known = resolver_.attributes_of(pid);
  const std::optional<uid_t> owner = known ? std::optional(known->owner) : std::nullopt;
  const bool automatic = permissions_.caller(who, owner) == Caller::kLoadd;
  const Verb verb = automatic ? Verb::kMoveAutomatically : Verb::kMigrateJob;
  DROVER_CHECK(permissions_.check_process(who, verb, pid, owner));
  DROVER_TRY(const ProcessStatus process, read_process(pid));
  if (const JobPtr job = jobs_.find_process(process))
    automatic ? moves_.cancel_automatic(*job) : moves_.cancel(*job);
  return done_reply();
}

Result<LocalServer::Replies> JobRequests::lock_job(const PeerCredentials& who,
                                                   const local::LockJob& request) {
  const auto known = resolver_.attributes_of(request.pid());
  const std::optional<uid_t> owner = known ? std::optional(known->owner) : std::nullopt;
  DROVER_CHECK(permissions_.check_process(who, Verb::kLockJob, request.pid(), owner));
  if (!known) return known.error();
  DROVER_TRY(const JobPtr job, resolver_.job_of(request.pid()));
  job->options.never_automatic = request.locked();
  if (request.locked()) {  // nor what it starts from now on
    job->options.run_on.clear();
    job->options.tasks_on.clear();
  }
  tasks_.options_changed(*job);
  jobs_.changed(*job);
  return done_reply();
}

}  // namespace drover
