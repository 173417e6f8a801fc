#include "migrate/migrated/history/journal.h"

#include <unistd.h>

#include <algorithm>

#include "common/clock.h"

namespace drover {
namespace {

constexpr JobState kRunning[] = {JobState::kHome,    JobState::kLeaving,    JobState::kAway,
                                 JobState::kHopping, JobState::kComingHome, JobState::kLost};

}  // namespace

std::vector<MetricSpec> migrated_metrics() {
  using enum MetricKind;
  return {
      {"drover_moves_total", kCounter,
       "Finished moves of this node's jobs, by outcome (ok, failed) and reason: asked (by a user), "
       "automatic (by loadd or a node's policy), forced (the process did something that requires "
       "its home node)."},
      {"drover_move_bytes_total", kCounter, "Bytes sent by moves of this node's jobs."},
      {"drover_move_saved_bytes_total", kCounter,
       "Of those bytes, the ones that did not cross the network: zero pages, pages that the home "
       "node still held, and what compression saved."},
      {"drover_move_rounds_total", kCounter,
       "Rounds in which those moves sent memory while the job was running."},
      {"drover_move_freeze_seconds",
       kHistogram,
       "Time this node's jobs were paused for a move.",
       {0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30}},
      {"drover_move_duration_seconds",
       kHistogram,
       "Duration of moves of this node's jobs.",
       {0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30, 60, 300}},
      {"drover_tasks_total", kCounter,
       "Finished tasks of this node's jobs, by outcome (committed, discarded, failed) and cause."},
      {"drover_task_cpu_seconds_total", kCounter,
       "CPU time that those tasks used on other nodes, by outcome."},
      {"drover_task_bytes_total", kCounter,
       "Bytes of files and output sent to and from those tasks."},
      {"drover_tasks_running", kGauge, "Tasks of this node's jobs that are running."},
      {"drover_checkpoints_total", kCounter,
       "Checkpoints of this node's jobs, by outcome (ok, failed)."},
      {"drover_checkpoint_bytes_total", kCounter, "Bytes written by those checkpoints."},
      {"drover_checkpoint_freeze_seconds_total", kCounter,
       "Time this node's jobs were paused for checkpoints, without their moves."},
      {"drover_restarts_total", kCounter, "Jobs restarted on this node from a checkpoint."},
      {"drover_recoveries_total", kCounter,
       "Processes of this node that were recovered after the loss of the node they ran on."},
      {"drover_processes_lost_total", kCounter,
       "Processes of this node that were lost while away, and not recovered."},
      {"drover_snapshots_total", kCounter, "Snapshots taken of this node's jobs while away."},
      {"drover_jobs_unprotected", kGauge,
       "This node's jobs that are on another node and not protected against its loss."},
      {"drover_jobs", kGauge, "This node's jobs, by state."},
      {"drover_jobs_held", kGauge, "This node's jobs that are on an unreachable node."},
      {"drover_guests", kGauge, "Jobs of other nodes running here."},
      {"drover_calls_forwarded_total", kCounter,
       "System calls executed here for jobs that are away."},
      {"drover_history_waiting", kGauge, "Moves not yet written to the history file."},
      {"drover_history_lost_total", kCounter,
       "Moves dropped from the history because the disk was full."},
      {"drover_migrated_info", kGauge,
       "Always 1; the labels give the node name and the version of migrated."},
  };
}

Journal::Journal(std::string node, std::unique_ptr<MoveHistory> history)
    : node_(std::move(node)), history_(std::move(history)), metrics_(migrated_metrics()) {
  metrics_.set("drover_migrated_info", 1, {{"node", node_}, {"version", DROVER_VERSION}});
  // Rates want a beginning.
  for (const MoveCause cause : {MoveCause::kAsked, MoveCause::kAutomatic, MoveCause::kForced})
    for (const char* outcome : {"ok", "failed"})
      metrics_.add("drover_moves_total", 0,
                   {{"outcome", outcome}, {"reason", std::string(move_cause_name(cause))}});
  for (const char* outcome : {"ok", "failed"})
    metrics_.add("drover_checkpoints_total", 0, {{"outcome", outcome}});
  for (const char* name :
       {"drover_move_bytes_total", "drover_move_saved_bytes_total", "drover_move_rounds_total",
        "drover_calls_forwarded_total", "drover_checkpoint_bytes_total",
        "drover_checkpoint_freeze_seconds_total", "drover_restarts_total",
        "drover_recoveries_total", "drover_processes_lost_total", "drover_snapshots_total"})
    metrics_.add(name, 0);
  metrics_.add("drover_tasks_total", 0, {{"outcome", "committed"}, {"cause", "none"}});
  for (const char* outcome : {"committed", "discarded", "failed"})
    metrics_.add("drover_task_cpu_seconds_total", 0, {{"outcome", outcome}});
  metrics_.add("drover_task_bytes_total", 0);
  count_tasks(0);
}

Result<std::unique_ptr<Journal>> Journal::open(EventLoop& loop, const DaemonSettings& settings) {
  DROVER_TRY(auto history,
             MoveHistory::start(loop, settings.state_dir + "/history.db", settings.history_moves));
  std::unique_ptr<Journal> journal(new Journal(settings.node, std::move(history)));
  journal->server_ = serve_metrics(journal->metrics_, settings.metrics_port);
  return journal;
}

void Journal::ended(const Job& job, const std::string& target, const MoveReason& reason,
                    const Result<local::Migrated>& outcome) {
  local::Move move;
  move.set_reason(reason.words());
  if (outcome) {
    move.set_from(outcome->from());
    move.set_to(outcome->to());
    move.set_bytes(outcome->bytes());
    move.set_rounds(outcome->rounds());
    move.set_saved_bytes(outcome->saved_bytes());
    move.set_freeze_ns(outcome->freeze_ns());
    move.set_duration_ns(outcome->duration_ns());
  } else {
    move.set_from(job.where);
    move.set_to(target);
    move.set_error(outcome.error().message());
  }
  keep(std::move(move), job, reason.cause());
}

void Journal::ended(const Job& job, const order::MoveEnded& event) {
  local::Move move;
  move.set_reason(event.reason());
  move.set_from(event.from());
  move.set_to(event.to());
  if (event.ok()) {
    move.set_bytes(event.bytes());
    move.set_rounds(event.rounds());
    move.set_saved_bytes(event.saved_bytes());
    move.set_freeze_ns(event.freeze_ns());
    move.set_duration_ns(event.duration_ns());
  } else {
    move.set_error(event.error().empty() ? "unknown error" : event.error());
  }
  keep(std::move(move), job, MoveReason::from_wire(event.reason()).cause());
}

void Journal::recovered(const Job& job, const order::Recovered& event) {
  metrics_.add("drover_recoveries_total", 1);
  local::Move move;
  move.set_reason(kReasonOfRecovery);
  move.set_from(event.from());
  move.set_to(event.to());
  move.set_bytes(event.bytes());
  move.set_freeze_ns(event.duration_ns());
  move.set_duration_ns(event.duration_ns());
  add_to_history(std::move(move), job);
}

void Journal::lost(const Job& job) {
  metrics_.add("drover_processes_lost_total", 1);
  local::Move move;
  move.set_reason(kReasonOfLoss);
  move.set_from(job.where);
  move.set_to(node_);
  move.set_error("lost on " + job.where);
  add_to_history(std::move(move), job);
}

void Journal::ended(const Job& job) {
  static const auto tick_ns = 1'000'000'000 / ::sysconf(_SC_CLK_TCK);
  const auto began = static_cast<std::int64_t>(job.start_ticks) * tick_ns;
  const JobCounters counters = job.counters();
  local::EndedJob ended;
  ended.set_when_ms(wall_clock_ms());
  ended.set_command(job.command);
  ended.set_uid(job.uid);
  ended.set_cpu_home_ns(job.last_cpu_home_ns);
  ended.set_cpu_away_ns(counters.remote_cpu_ns + job.task_cpu_ns);
  ended.set_wall_ns(
      static_cast<std::uint64_t>(std::max<std::int64_t>(now_ns(CLOCK_BOOTTIME) - began, 0)));
  ended.set_moves(job.moves);
  history_->add(std::move(ended));
}

void Journal::ended(const local::Checkpointed& checkpoint) {
  metrics_.add("drover_checkpoints_total", 1,
               {{"outcome", checkpoint.error().empty() ? "ok" : "failed"}});
  metrics_.add("drover_checkpoint_bytes_total", static_cast<double>(checkpoint.bytes()));
  metrics_.add("drover_checkpoint_freeze_seconds_total",
               static_cast<double>(checkpoint.freeze_ns()) / 1e9);
  history_->add(checkpoint);
}

void Journal::restarted() { metrics_.add("drover_restarts_total", 1); }

void Journal::ended(const local::TaskRun& task) {
  const char* const outcome = task.state() == local::TaskRun::COMMITTED ? "committed"
                              : task.state() == local::TaskRun::FAILED  ? "failed"
                                                                        : "discarded";
  metrics_.add("drover_tasks_total", 1,
               {{"outcome", outcome}, {"cause", task.cause().empty() ? "none" : task.cause()}});
  metrics_.add("drover_task_cpu_seconds_total", static_cast<double>(task.cpu_ns()) / 1e9,
               {{"outcome", outcome}});
  metrics_.add("drover_task_bytes_total", static_cast<double>(task.bytes()));
}

void Journal::count_tasks(std::size_t running) {
  metrics_.set("drover_tasks_running", static_cast<double>(running));
}

void Journal::add_to_history(local::Move move, const Job& job) {
  move.set_when_ms(wall_clock_ms());
  move.set_command(job.command);
  move.set_pid(job.pid);
  move.set_uid(job.uid);
  if (move.from() == "home") move.set_from(node_);
  if (move.to() == "home") move.set_to(node_);
  for (JobUsage* usage : job.usages()) usage->add_move(move);
  history_->add(std::move(move));
}

void Journal::keep(local::Move move, const Job& job, MoveCause cause) {
  const bool made = move.error().empty();
  metrics_.add(
      "drover_moves_total", 1,
      {{"outcome", made ? "ok" : "failed"}, {"reason", std::string(move_cause_name(cause))}});
  metrics_.add("drover_move_bytes_total", static_cast<double>(move.bytes()));
  metrics_.add("drover_move_saved_bytes_total", static_cast<double>(move.saved_bytes()));
  metrics_.add("drover_move_rounds_total", static_cast<double>(move.rounds()));
  if (made) {
    metrics_.observe("drover_move_freeze_seconds", move.freeze_ns() / 1e9);
    metrics_.observe("drover_move_duration_seconds", move.duration_ns() / 1e9);
  }
  add_to_history(std::move(move), job);
}

void Journal::count(const std::vector<std::shared_ptr<Job>>& jobs, std::size_t guests) {
  std::map<JobState, double> states;
  std::map<std::string, std::uint64_t> calls;
  double held = 0;
  double forwarded = 0;
  for (const auto& job : jobs) {
    states[job->state] += 1;
    held += job->silent && job->away() ? 1 : 0;
    const std::uint64_t before = calls_.count(job->id) ? calls_.at(job->id) : 0;
    const std::uint64_t now = std::max(before, job->counters().served());
    forwarded += static_cast<double>(now - before);
    calls[job->id] = now;
  }
  calls_ = std::move(calls);
  for (const JobState state : kRunning)
    metrics_.set("drover_jobs", states[state], {{"state", std::string(job_state_name(state))}});
  metrics_.set("drover_jobs_held", held);
  metrics_.set("drover_guests", static_cast<double>(guests));
  metrics_.add("drover_calls_forwarded_total", forwarded);
  const MoveHistory::Waiting waiting = history_->waiting();
  metrics_.set("drover_history_waiting", static_cast<double>(waiting.moves));
  metrics_.set("drover_history_lost_total", static_cast<double>(waiting.lost));
  count_protection(jobs);
}

void Journal::count_protection(const std::vector<std::shared_ptr<Job>>& jobs) {
  std::map<std::string, std::uint64_t> snapshots;
  double taken = 0;
  double unprotected = 0;
  for (const auto& job : jobs) {
    unprotected += job->away() && job->where != node_ && !job->is_protected ? 1 : 0;
    const std::uint64_t before = snapshots_[job->id];
    const std::uint64_t now = std::max(before, job->before.snapshots + job->now.snapshots);
    taken += static_cast<double>(now - before);
    snapshots[job->id] = now;
  }
  snapshots_ = std::move(snapshots);
  metrics_.add("drover_snapshots_total", taken);
  metrics_.set("drover_jobs_unprotected", unprotected);
}

}  // namespace drover
