#include "migrate/migrated/checkpoints/checkpoints.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "common/local/messages.h"
#include "common/local/unknown_node.h"
#include "common/log.h"
#include "common/machine_memory.h"
#include "migrate/migrated/checkpoints/watch_starts.h"
#include "migrate/migrated/moves/move_messages.h"
#include "migrate/process_tree.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kLookWhileComing{10};
constexpr std::chrono::milliseconds kLookOtherwise{1000};
constexpr std::size_t kLongestCheckpointError = 1000;

void warn_of_checkpoint(const Job& first, const checkpoint::Report& report) {
  if (!report.is_warning_new()) return;
  const std::string words = fmt::format("{}: checkpoint taken, but {}", first.pid,
                                        plain_words(report.warning(), kLongestCheckpointError));
  log_info("job {}", words);
  if (const auto voice = JobStderr::of(first, Notice::kGoesOn)) voice->say("mosrun: " + words);
}

}  // namespace

Checkpoints::Checkpoints(const NodeContext& context, CheckpointedJobs& checkpointed,
                         JobRegistry& jobs, Moves& moves, Journal& journal)
    : context_(context),
      checkpointed_(checkpointed),
      jobs_(jobs),
      moves_(moves),
      journal_(journal),
      criu_(context.settings.spawn.program_directory) {}

void Checkpoints::take(const CheckpointedPtr& job, bool stop, Done done) {
  auto round = std::ranges::find_if(rounds_, [&](const RoundPtr& one) {
    return one->job == job && one->phase < Phase::kDumping;
  });
  if (round == rounds_.end()) round = rounds_.insert(round, std::make_shared<Round>(Round{job}));
  if ((*round)->askers.size() >= kMostAsked)
    return done(try_again("too many requests are waiting for this job's checkpoint"));
  (*round)->stop = (*round)->stop || stop;
  (*round)->askers.push_back(std::move(done));
  look();
}

void Checkpoints::look() {
  checkpointed_.sweep();
  std::erase_if(failures_,
                [&](const auto& one) { return !checkpointed_.all().contains(one.first); });
  exits_.keep_only([&](const JobRoot& root) { return checkpointed_.all().contains(root.id); });
  for (const auto& [id, job] : checkpointed_.all())
    if (const JobPtr first = jobs_.find(id)) exits_.watch(first->root);
  queue_due();
  begin_next();
  std::chrono::nanoseconds pause = kLookOtherwise;
  for (const RoundPtr& round : std::list(rounds_)) {
    if (is_starting(*round->job)) pause = kLookWhileComing;
    if (round->phase != Phase::kComingHome) continue;
    pause = kLookWhileComing;
    const auto are_home = call_home(round);
    if (are_home && !*are_home) continue;
    const Status started = are_home ? start_checkpointer(round) : Status(are_home.error());
    if (!started) finish(round, started.error());
  }
  const auto now = EventLoop::Clock::now();
  for (const auto& [id, job] : checkpointed_.all())
    if (job->due > now) pause = std::min<std::chrono::nanoseconds>(pause, job->due - now);
  timer_.reset();
  if (!checkpointed_.all().empty() || !rounds_.empty())
    timer_ = context_.loop.after(pause, [this] { look(); });
}

bool Checkpoints::wants_home(const Job& process) const {
  return std::ranges::any_of(rounds_, [&](const RoundPtr& round) {
    return (round->phase == Phase::kComingHome || round->phase == Phase::kDumping) &&
           descends_from(process.pid, round->job->pid);
  });
}

void Checkpoints::queue_due() {
  for (const auto& [id, job] : checkpointed_.all())
    if (job->plan.interval_ms() > 0 && job->due <= EventLoop::Clock::now() && jobs_.find(id) &&
        std::ranges::find(rounds_, job, &Round::job) == rounds_.end())
      rounds_.push_back(std::make_shared<Round>(Round{job}));
}

void Checkpoints::begin_next() {
  for (const RoundPtr& round : std::list(rounds_)) {
    const auto is_in_the_way = [&](const RoundPtr& other) {
      if (other->phase == Phase::kQueued) return false;
      return other->job == round->job || (other->phase != Phase::kWriting &&
                                          EventLoop::Clock::now() - other->began < kLongestTurn);
    };
    if (round->phase != Phase::kQueued || is_starting(*round->job) ||
        std::ranges::any_of(rounds_, is_in_the_way))
      continue;
    if (const Status begun = begin(*round); !begun) finish(round, begun.error());
  }
}

bool Checkpoints::is_starting(const CheckpointedJob& job) const {
  const JobPtr first = jobs_.find(job.id);
  return first && first->is_starting;
}

Status Checkpoints::begin(Round& round) {
  round.began = EventLoop::Clock::now();
  round.node_stayed = context_.policy.stay();
  if (const auto first = read_process(round.job->pid)) round.command = first->command;
  DROVER_CHECK(check_memory(*round.job));
  DROVER_CHECK(check_one_tree(*round.job));
  round.phase = Phase::kComingHome;
  return {};
}

/// True when all are at home, and no deputy holds one.
Result<bool> Checkpoints::call_home(const RoundPtr& round) {
  bool are_home = true;
  for (const JobPtr& process : records_of(*round->job)) {
    if (process->silent)
      return unreachable(
          fmt::format("process {} is on {}, which is unreachable", process->pid, process->where));
    if (process->state == JobState::kHome && !moves_.has_deputy(process->id)) continue;
    are_home = false;
    if (!process->away() || round->not_home) continue;
    round->came_from[process] = process->where;
    moves_.migrate(process, kHomeTarget, MoveReason::automatic("for a checkpoint"),
                   [round, process](const Result<local::Migrated>& moved) {
                     if (!moved && process->away())
                       round->not_home = moved.error().within(
                           fmt::format("process {} cannot come home", process->pid));
                   });
  }
  // Those on their way are waited for, so that they can be sent back.
  const bool some_come = std::ranges::any_of(
      round->came_from, [](const auto& entry) { return entry.first->moving(); });
  if (round->not_home && !some_come) return *round->not_home;
  return are_home;
}

Status Checkpoints::check_memory(const CheckpointedJob& job) {
  std::uint64_t needed = 0;
  for (const JobPtr& process : records_of(job))
    if (process->away()) needed += process->away_rss_bytes;
  const std::uint64_t available = read_machine_memory().available;
  if (needed <= available) return {};
  return try_again(fmt::format("the job needs {} MB at home, where {} MB are available",
                               needed >> 20, available >> 20));
}

/// CRIU dumps one tree of processes.
Status Checkpoints::check_one_tree(const CheckpointedJob& job) {
  const JobPtr first = jobs_.find(job.id);
  if (!first || !is_alive(*first)) return process_gone("the job has exited");
  // It would replace the checkpoints that still have that process.
  if (const std::string& node = first->root->lost_on; !node.empty() && node != kUnknownNode)
    return refusal("the job has lost a process on " + node);
  for (const ProcessStatus& process : checkpointed_.processes(job))
    if (!descends_from(process.pid, job.pid) && read_process(process.pid))
      return unmovable(fmt::format("process {} ({}) has outlived its parent", process.pid,
                                   plain_words(process.command)));
  return {};
}

Status Checkpoints::start_checkpointer(const RoundPtr& round) {
  const CheckpointedJob& job = *round->job;
  DROVER_TRY(const ProcessStatus first, read_process(job.pid));
  // A checkpointer would write where the job's confinement does not let it.
  const auto objections = objections_to_checkpoints(first);
  if (!objections.empty())
    return unmovable("the job " + objections.front().words, objections.front().reason);
  checkpoint::Order order = checkpointer_order(job, context_);
  DROVER_TRY(*order.mutable_criu(), criu_.find());
  order.set_stop(round->stop);
  order.set_cpu(to_field(context_.cpus.own().encode()));
  order.set_masked_features(job.masked_features);
  order.set_cpu_level(job.cpu_level);
  order.set_traces(!tracing_is_free() || first.permitted_capabilities != 0);
  DROVER_TRY(Spawned spawned, spawn_checkpointer(context_.settings.spawn));
  LocalSocket& socket = round->checkpointer.emplace(std::move(spawned.socket));
  DROVER_TRY(round->watch, context_.loop.watch(socket.fd(), EPOLLIN, [this, round](std::uint32_t) {
    hear_checkpointer(round);
  }));
  round->phase = Phase::kDumping;
  mark_stopped(*round, round->stop);
  return socket.send(encode_message(order));
}

void Checkpoints::hear_checkpointer(const RoundPtr& round) {
  const auto packet = round->checkpointer->receive(kNoWait, /*most_fds=*/0);
  if (!packet && packet.error().code == ETIMEDOUT) return;
  const auto report = packet && *packet
                          ? decode_message<checkpoint::Report>((*packet)->data, "checkpointer")
                          : unexpected_state("the checkpointer was killed");
  if (report && report->frozen()) {
    checkpoint::Report answer = *report;
    if (const Status whole = check_one_tree(*round->job); !whole)
      answer.set_error(whole.error().what);
    static_cast<void>(round->checkpointer->send(encode_message(answer), {}, kNoWait));
  } else if (report && report->resumed()) {
    round->phase = Phase::kWriting;
    send_back(*round);
  } else if (report && !report->error().empty()) {
    finish(round, report->obstacle() ? unmovable(report->error()) : refusal(report->error()));
  } else {
    finish(round, report);
  }
  look();
}

// Not if they have been called home meanwhile (mosctl bring).
void Checkpoints::send_back(Round& round) {
  for (const auto& [process, node] : std::exchange(round.came_from, {}))
    if (process->state == JobState::kHome && is_alive(*process) &&
        (round.node_stayed || !context_.policy.stay()))
      moves_.migrate(process, node, MoveReason::automatic("after a checkpoint"),
                     [](const Result<local::Migrated>&) {});
}

void Checkpoints::finish(const RoundPtr& round, const Result<checkpoint::Report>& report) {
  // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): the caller's goes with the watch.
  const RoundPtr held = round;
  rounds_.remove(held);
  held->watch.reset();
  held->checkpointer.reset();
  if (!report) mark_stopped(*held, false);
  if (!report || !held->stop) send_back(*held);
  local::Checkpointed outcome;
  outcome.set_when_ms(wall_clock_ms());
  outcome.set_command(held->command);
  outcome.set_uid(held->job->uid);
  outcome.set_directory(held->job->plan.directory());
  if (report) {
    outcome.set_warning(plain_words(report->warning(), kLongestCheckpointError));
    outcome.set_bytes(report->bytes());
    outcome.set_freeze_ns(report->freeze_ns());
    outcome.set_duration_ns(
        static_cast<std::uint64_t>((EventLoop::Clock::now() - held->began).count()));
  } else {
    outcome.set_error(plain_words(report.error().message(), kLongestCheckpointError));
  }
  const JobPtr first = jobs_.find(held->job->id);
  const bool has_exited = !report && (!first || !is_alive(*first));
  if (!has_exited)
    note_outcome(*held, outcome, report ? std::nullopt : std::optional(report.error().kind));
  if (report && first && held->askers.empty()) warn_of_checkpoint(*first, *report);
  for (const Done& done : std::exchange(held->askers, {}))
    done(report       ? Result<local::Checkpointed>(outcome)
         : has_exited ? process_gone("the job has exited")
                      : refusal(outcome.error()));
}

/// The first of the failures in a row is reported on the job's terminal, unless it was asked
/// for. A silent node is not: the deputy says so.
void Checkpoints::note_outcome(const Round& round, const local::Checkpointed& outcome,
                               std::optional<ErrorKind> failure) {
  constexpr int kMostDoublings = 20;
  CheckpointedJob& job = *round.job;
  journal_.ended(outcome);
  job.error = outcome.error();
  std::chrono::milliseconds pause(job.plan.interval_ms());
  if (failure == ErrorKind::kUnmovable) job.obstacle = job.error;
  if (!failure) {
    job.obstacle.clear();
    job.taken_ms = outcome.when_ms();
    failures_.erase(job.id);
    log_info("job {}: checkpoint of {} bytes, frozen {:.1f} ms", job.pid, outcome.bytes(),
             static_cast<double>(outcome.freeze_ns()) / 1e6);
  } else {
    log_info("job {}: cannot checkpoint: {}", job.pid, job.error);
    if (!round.askers.empty()) return checkpointed_.keep(round.job);
    const int earlier = failures_[job.id]++;
    pause = std::min<std::chrono::milliseconds>(
        pause, kFirstRetry * (1 << std::min(earlier, kMostDoublings)));
    const JobPtr first = jobs_.find(job.id);
    if (const auto voice = JobStderr::of(*first, Notice::kGoesOn);
        voice && earlier == 0 && failure != ErrorKind::kUnreachable)
      voice->say(fmt::format("mosrun: {}: cannot checkpoint: {}", job.pid, job.error));
  }
  job.due = EventLoop::Clock::now() + pause;
  checkpointed_.keep(round.job);
}

// Before it is so: mosrun asks as soon as the job has been killed.
void Checkpoints::mark_stopped(const Round& round, bool stopped) const {
  if (const JobPtr first = jobs_.find(round.job->id)) first->root->stopped_at_checkpoint = stopped;
}

/// Of those of its processes that have one: all that have ever moved.
std::vector<JobPtr> Checkpoints::records_of(const CheckpointedJob& job) {
  std::vector<JobPtr> records;
  for (const ProcessStatus& process : checkpointed_.processes(job))
    if (JobPtr record = jobs_.find_process(process)) records.push_back(std::move(record));
  return records;
}

}  // namespace drover
