#include "migrate/migrated/moves/moves.h"

#include <fmt/format.h>

#include "common/log.h"
#include "common/privileges.h"
#include "common/process/proc_status.h"
#include "migrate/lease.h"
#include "migrate/migrated/jobs/job_state.h"
#include "migrate/migrated/moves/move_rules.h"
#include "migrate/migrated/moves/spool_limit.h"

namespace drover {
namespace {

/// A deputy waits for its move as long as the node should take to answer.
constexpr std::chrono::milliseconds kAheadOfMove{500};

/// The move of one that is where it was to go.
local::Migrated nowhere(const Job& job) {
  local::Migrated move;
  move.set_from(job.where);
  move.set_to(job.where);
  return move;
}

/// The deputy of a parent that is away traces its child until just after the exec. The child's own
/// waits for that (EarlyStop::await_end).
bool is_held_for_parent(const ProcessStatus& child, const JobRegistry& jobs,
                        const Deputies& deputies) {
  if (child.tracer == 0) return false;
  const auto parent = read_process(child.parent);
  const JobPtr job = parent ? jobs.find_process(*parent) : nullptr;
  return job && deputies.present(job->id);
}

/// One that is to be killed or restarted gets no more than its lease.
std::chrono::milliseconds hold_of(const Job& job, const DaemonSettings& settings) {
  if (job.options.on_loss == OnLoss::kWait) return kLongestHold;
  return job.options.on_loss == OnLoss::kHold ? settings.hold : job.lease;
}

/// A deputy that has just ended takes no order, but what it said last is on its way.
Status unless_deputy_ended(const Status& ordered) {
  return !ordered && ordered.error().code == EPIPE ? Status{} : ordered;
}

}  // namespace

void Moves::migrate(const JobPtr& job, const std::string& target, const MoveReason& reason,
                    Done done, MoveTiming timing) {
  const bool homeward = target == kHomeTarget || target == context_.settings.node;
  // mosrun has become another program since it registered.
  const auto process = read_process(job->pid);
  if (process) job->command = process->command;
  const auto refuse = [&](const Error& why) {
    job->note_refusal(target, why);
    job->last_move = EventLoop::Clock::now();
    jobs_.changed(*job);
    log_info("{}: {}", describe(*job), job->last_refusal.words);
    done(why);
  };
  const auto defer_or_refuse = [&](const char* why) {
    const Move* const other = find(*job);
    if (reason.cause() != MoveCause::kAsked || deferred_.contains(job->id) ||
        (other != nullptr && other->reason.cause() == MoveCause::kAsked))
      return refuse(try_again(why));
    deferred_[job->id] = {job, target, done, timing};
  };
  if (moves_.contains(job->id)) return defer_or_refuse("is already being moved");
  if (job->moving()) return refuse(try_again("is already being moved"));
  if (!homeward && hooks_.is_wanted_home(*job)) return refuse(try_again("is being checkpointed"));
  if (job->state == JobState::kHome) {
    if (homeward) {
      jobs_.stop_going_back(*job);
      return done(nowhere(*job));
    }
    if (deputies_.present(job->id)) return defer_or_refuse("is still arriving at home");
    if (const Status good = check_move_target(context_, target); !good) return refuse(good.error());
    const bool is_being_let_go =
        timing.at_exec && process && is_held_for_parent(*process, jobs_, deputies_);
    const auto against =
        reasons_to_stay(*job, context_.settings, is_being_let_go, takes_risk(*job, reason));
    if (!against.empty()) return refuse(declined(against.front()));
    return begin({job, JobState::kLeaving, target, reason, std::move(done), timing});
  }
  if (!job->away())
    return refuse(process_gone(job->state == JobState::kLost ? "is lost" : "has exited"));
  if (!deputies_.present(job->id))
    return refuse(unreachable("has a deputy that is not accepting commands"));
  if (const auto against = reasons_to_stay(*job, context_.settings); !against.empty())
    return refuse(against.front().as_error(ErrorKind::kTryAgain));
  if (homeward)
    return begin({job, JobState::kComingHome, kHomeTarget, reason, std::move(done), timing});
  if (target == job->where) return done(nowhere(*job));
  if (const Status good = check_move_target(context_, target); !good) return refuse(good.error());
  begin({job, JobState::kHopping, target, reason, std::move(done), timing});
}

std::optional<std::string> Moves::target(const Job& job) const {
  const auto found = moves_.find(job.id);
  return found == moves_.end() ? std::nullopt : std::optional(found->second.target);
}

std::optional<local::MoveProgress> Moves::progress(const Job& job) const {
  const auto found = moves_.find(job.id);
  return found == moves_.end() ? std::nullopt : found->second.progress;
}

void Moves::cancel(const Job& job) {
  if (const auto deferred = deferred_.extract(job.id))
    return deferred.mapped().done(refusal("the move was cancelled"));
  cancel_under_way(job);
}

void Moves::cancel_automatic(const Job& job) {
  const Move* const move = find(job);
  if (move && move->kind == JobState::kLeaving && move->reason.cause() == MoveCause::kAutomatic)
    cancel_under_way(job);
}

void Moves::cancel_under_way(const Job& job) {
  Move* const move = find(job);
  if (!move) return;
  if (!move->ordered) return fail(job, refusal("the move was cancelled"));
  move->is_to_be_repeated = false;
  order::DeputyOrder order;
  order.mutable_cancel();
  steer(*move, order);
}

void Moves::hurry(const Job& job) {
  Move* const move = find(job);
  if (!move || std::exchange(move->is_hurried, true)) return;
  order::DeputyOrder order;
  order.mutable_hurry();
  steer(*move, order);
}

void Moves::fail(const Job& job, const Error& why) {
  const Move* const move = find(job);
  if (!move) return;
  places_.release(job);
  const bool was_leaving = move->kind == JobState::kLeaving;
  if (job.moving()) change_job_state(*move->job, was_leaving ? JobState::kHome : JobState::kAway);
  if (was_leaving && !move->ordered) deputies_.dismiss(job.id);
  finish(job, why);
}

void Moves::fail_unless_ordered(const Job& job, const Error& why) {
  if (const Move* move = find(job); move && !move->ordered) fail(job, why);
}

void Moves::finish(const Job& job, Result<local::Migrated> outcome) {
  const auto ended = moves_.extract(job.id);
  if (!ended) return;
  const Move& move = ended.mapped();
  if (moves_.empty()) deputies_.favor(false);
  places_.forget(job);
  deputies_.let_go_on(job.pid);
  move.job->last_move = EventLoop::Clock::now();
  if (outcome) {
    move.trace().note("move to {} completed", move.target);
    move.job->last_refusal = {};
    if (move.kind == JobState::kComingHome) hooks_.brought_home(job);
  } else {
    move.job->note_refusal(move.target, outcome.error());
    move.trace().note("{}", job.last_refusal.words);
    log_info("{}: {}", describe(job), job.last_refusal.words);
  }
  jobs_.changed(job);
  journal_.ended(job, move.target, move.reason, outcome);
  // Not at once: the caller may have yet to change the job's state.
  if (const auto next = deferred_.find(job.id); next != deferred_.end())
    next->second.start = context_.loop.after({}, [this, id = job.id] { begin_deferred(id); });
  move.done(std::move(outcome));
  if (move.kind != JobState::kComingHome) hooks_.ended_outward();
}

void Moves::note_progress(const Job& job, const local::MoveProgress& progress) {
  if (Move* move = find(job)) move->progress = progress;
}

bool Moves::arrived(Job& job, std::uint64_t epoch, const local::Migrated& figures) {
  const Move* const move = find(job);
  if (!move || move->kind == JobState::kComingHome || epoch != job.epoch) return false;
  // Until its node reports. The size of a program at its exec says nothing.
  if (!move->timing.at_exec) job.away_rss_bytes = move->rss_bytes;
  finish(job, figures);
  return true;
}

void Moves::came_home(const JobPtr& job, const std::string& reason,
                      const local::Migrated& figures) {
  Move* const move = find(*job);
  if (!move) return;
  if (move->kind == JobState::kComingHome) {
    move->outcome = figures;
    return;
  }
  // Its user wants it there, from wherever it is by now.
  if (move->reason.cause() == MoveCause::kAsked) {
    move->done = [this, job, target = move->target, asked = std::move(move->done)](const auto&) {
      migrate(job, target, MoveReason::asked(), asked);
    };
  }
  fail(*job, try_again("it came home in the meantime: " + reason));
}

bool Moves::not_moved(Job& job, const order::MoveEnded& event, const Error& why) {
  Move* const move = find(job);
  if (!move || (move->kind != JobState::kComingHome && event.epoch() != job.epoch)) return false;
  places_.release(job);
  change_job_state(job, move->kind == JobState::kLeaving ? JobState::kHome : JobState::kAway);
  if (move->kind == JobState::kLeaving && deputies_.present(job.id)) {
    // Its process is at home, so the deputy exits.
    deputies_.expect_exit(job.id);
    move->outcome = why;
    const bool drops_pre_copy =
        event.again_without_pre_copy() && !std::exchange(move->without_pre_copy, true);
    const bool adds_pre_copy = why.reason == Reason::kPauseTooLong && event.rounds() == 0 &&
                               !std::exchange(move->pre_copies_any_size, true);
    move->is_to_be_repeated = drops_pre_copy || adds_pre_copy;
    if (adds_pre_copy) move->timing = {.limits_pause = true};
  } else {
    finish(job, why);
  }
  return true;
}

bool Moves::deputy_exited(const Job& job) {
  Move* const move = find(job);
  if (!move || !move->outcome) return false;
  if (std::exchange(move->is_to_be_repeated, false)) {
    move->ordered = false;
    move->progress.reset();
    move->outcome.reset();
    change_job_state(*move->job, JobState::kLeaving);
    request_place(*move);
  } else {
    finish(job, *move->outcome);
  }
  return true;
}

void Moves::begin_deferred(const std::string& job) {
  const auto deferred = deferred_.extract(job);
  if (!deferred) return;
  const Deferred& move = deferred.mapped();
  migrate(move.job, move.target, MoveReason::asked(), move.done, move.timing);
}

Moves::Move* Moves::find(const Job& job) {
  const auto found = moves_.find(job.id);
  return found == moves_.end() ? nullptr : &found->second;
}

void Moves::begin(Move wanted) {
  Job& job = *wanted.job;
  Move& move = moves_.emplace(job.id, std::move(wanted)).first->second;
  if (move.target != job.options.run_on) jobs_.stop_going_back(job);
  change_job_state(job, move.kind);
  if (move.kind != JobState::kComingHome) return request_place(move);  // which writes that down
  jobs_.changed(job);
  if (const Status recalled = recall(move); !recalled) fail(job, recalled.error());
}

Status Moves::recall(Move& move) {
  const Job& job = *move.job;
  move.trace().note("process {}: recalling it from {} ({})", job.pid, job.where,
                    move.reason.words());
  order::DeputyOrder order;
  order.mutable_recall()->set_distrusted(hooks_.is_distrusted(job));
  order.mutable_recall()->set_pre_copy_from(pre_copy_from(move));
  deputies_.favor(true);
  move.ordered = true;
  return unless_deputy_ended(deputies_.give_order(job.id, order));
}

// Neither function is called after the move has gone: finish() has the request forgotten.
void Moves::request_place(Move& move) {
  const bool is_hop = move.kind == JobState::kHopping;
  if (const Status started = is_hop ? Status{} : start_seccomp_reader(move); !started)
    return fail(*move.job, started.error());
  const auto asked = [this, &move] { start_deputy_ahead(move); };
  const auto ready = [this, &move, is_hop](Result<RemotePlace> place) {
    if (!place) return fail(*move.job, place.error());
    const Status ordered = is_hop ? order_hop(move, *place) : order_outbound(move, *place);
    if (!ordered) fail(*move.job, ordered.error());
  };
  places_.request({move.job, move.target, move.reason, is_hop, asked, ready});
}

Status Moves::start_seccomp_reader(Move& move) const {
  const auto status = ProcStatus::read(move.job->pid);
  if (!status || status->decimal("Seccomp").value_or(0) == 0) return {};
  DROVER_TRY(Spawned reader, spawn_seccomp_reader(context_.settings.spawn, move.job->pid));
  move.seccomp_reader = reader.socket.release();
  return {};
}

/// While the target starts its guest supervisor.
void Moves::start_deputy_ahead(Move& move) {
  if (!move.timing.at_exec) return;
  // One of many goes on to load its libraries, which cost home less to load than to serve.
  const bool stops =
      !move.timing.more_follow && !move.seccomp_reader && places_.took_at_exec(move.target);
  deputies_.start_ahead(move.job->pid, stops, kAheadOfMove);
}

Status Moves::order_outbound(Move& move, const RemotePlace& place) {
  Job& job = *move.job;
  DROVER_TRY(job.deputy, deputies_.start(job));
  // The shortest makes a deputy end its process as soon as it notices the silence.
  job.lease = job.options.on_loss == OnLoss::kKill ? kLease : context_.settings.lease;
  job.moves_before = job.moves;
  job.last_away_on = move.target;
  jobs_.changed(job);
  order::DeputyOrder order;
  order::Outbound& outbound = *order.mutable_outbound();
  outbound.set_job(job.id);
  outbound.set_epoch(job.epoch);
  outbound.set_pid(job.pid);
  outbound.set_target(move.target);
  outbound.set_key(place.key);
  outbound.set_root_allowed(context_.settings.allow_root_jobs);
  outbound.set_allowed_profiles(context_.settings.allow_profiles);
  outbound.set_lease_ms(static_cast<std::uint32_t>(job.lease.count()));
  outbound.set_hold_ms(static_cast<std::uint32_t>(hold_of(job, context_.settings).count()));
  outbound.set_keep_memory(job.options.keep_memory);
  outbound.set_synchronous(job.options.synchronous);
  outbound.set_ends_with_job(job.options.on_loss == OnLoss::kRestart);
  outbound.set_first_pid(job.notice_target().first_pid);
  outbound.set_stderr_file(job.options.standard_error.file);
  outbound.set_stderr_is_output_too(job.options.standard_error.is_output_too);
  outbound.set_claims_file(deputies_.claims_file());
  if (why_without_spool(job, context_.settings).empty()) {
    outbound.set_spool_directory(context_.settings.spool_dir);
    outbound.set_spool_bytes(spool_limit(context_.settings));
  }
  outbound.set_needs_protection(job.options.protect == ProtectMode::kRequire);
  // A hurried process has waited for memory, though a sibling's move may just have let it go on.
  outbound.set_avoids_risk(!move.is_hurried && !takes_risk(job, move.reason));
  outbound.set_pre_copy_from(pre_copy_from(move));
  if (!move.without_pre_copy)
    outbound.set_pre_copy_late_from(context_.settings.pre_copy_from_bytes);
  outbound.set_at_exec(move.timing.at_exec && place.takes_at_exec);
  const auto* const member = jobs_.lineage().find(job.pid, 0);
  outbound.set_limits_pause(move.timing.limits_pause && !move.is_hurried &&
                            (member == nullptr || member->wait.reason == Reason::kNone));
  outbound.set_home_cpus(jobs_.placement().cpus());
  outbound.set_more_follow(move.timing.more_follow);
  // A call on memory that is mapped from its base may be what has brought it home.
  outbound.set_may_map_base(job.moves == 0);
  outbound.set_lender(place.lender);
  outbound.set_announces_stop(context_.settings.waits_for_places || is_personal_daemon());
  return give_order(move, order, place);
}

Status Moves::order_hop(Move& move, const RemotePlace& place) {
  const Member* member = context_.membership->active(move.target);
  if (member == nullptr) return node_refusal(move.target + " is no longer a member");
  order::DeputyOrder order;
  order::Hop& hop = *order.mutable_hop();
  hop.set_epoch(move.job->epoch);
  hop.set_target(move.target);
  hop.set_key(place.key);
  hop.set_source_address(format_data_address(member->addresses.front()));
  hop.set_source_ticket(place.source_ticket);
  hop.set_pre_copy_from(pre_copy_from(move));
  hop.set_at_once(is_at_once(move));
  return give_order(move, order, place);
}

Status Moves::give_order(Move& move, const order::DeputyOrder& order, const RemotePlace& place) {
  move.rss_bytes = place.rss_bytes;
  deputies_.favor(true);
  const Status given = deputies_.give_order(move.job->id, order, &place.socket,
                                            std::exchange(move.seccomp_reader, {}));
  if (!given) return unless_deputy_ended(given);
  move.trace().note("order sent to the deputy");
  move.ordered = true;
  return {};
}

// A deputy that has just ended takes no order.
void Moves::steer(const Move& move, const order::DeputyOrder& order) {
  if (move.ordered) static_cast<void>(deputies_.give_order(move.job->id, order));
}

bool Moves::is_at_once(const Move& move) const {
  return move.timing.at_once || move.is_hurried || hooks_.must_leave(*move.job);
}

std::uint64_t Moves::pre_copy_from(const Move& move) const {
  if (move.without_pre_copy || is_at_once(move)) return 0;
  const std::uint64_t configured = context_.settings.pre_copy_from_bytes;
  return move.pre_copies_any_size && configured > 0 ? 1 : configured;
}

// A process for which home has no memory would be at more risk there.
bool Moves::takes_risk(const Job& job, const MoveReason& reason) const {
  const auto* const member = jobs_.lineage().find(job.pid, 0);
  return reason.cause() == MoveCause::kAsked || !job.options.run_on.empty() ||
         (member != nullptr && member->wait.reason == Reason::kWaitsForMemory);
}

}  // namespace drover
