#include "migrate/migrated/moves/deputy_events.h"

#include <fmt/format.h>
#include <sys/wait.h>

#include <algorithm>

#include "common/foreign_words.h"
#include "common/log.h"
#include "migrate/migrated/jobs/job_state.h"
#include "migrate/migrated/jobs/lost_processes.h"
#include "migrate/migrated/moves/move_rules.h"
#include "migrate/migrated/moves/stuck_deputy.h"
#include "remote-syscall/home/hollow/hollow_thread.h"

namespace drover {
namespace {

/// For a process without a deputy to be seen dying of that.
constexpr std::chrono::milliseconds kInquest{300};
/// More than any system call has. All that a program makes of other numbers count as this one.
constexpr int kNoSuchCall = 1024;
constexpr std::size_t kMostWordsOfText = 1000;

bool is_call(int number) {
  return number == kMemoryAccess || (number >= 0 && number < kNoSuchCall);
}

std::string describe_end(std::optional<int> wait_status) {
  if (!wait_status) return "cause unknown";  // no child of ours
  return WIFSIGNALED(*wait_status) ? fmt::format("signal {}", WTERMSIG(*wait_status))
                                   : fmt::format("status {}", WEXITSTATUS(*wait_status));
}

std::optional<EventLoop::Clock::time_point> end_of_lease(std::uint32_t left_ms) {
  if (left_ms == 0) return std::nullopt;
  return EventLoop::Clock::now() + std::chrono::milliseconds(left_ms);
}

void take_counters(Job& job, const order::Counters& told) {
  JobCounters counters;
  for (const order::CallCount& call : told.calls())
    counters.calls[is_call(call.number()) ? call.number() : kNoSuchCall] +=
        CallCounter{call.served(), call.forced_home(), call.answered_away()};
  counters.failed_moves = told.failed_moves();
  counters.away_ns = told.away_ns();
  counters.remote_cpu_ns = told.remote_cpu_ns();
  counters.charged_cpu_ns = told.charged_cpu_ns();
  counters.deputy_cpu_ns = told.deputy_cpu_ns();
  counters.supervisor_cpu_ns = told.supervisor_cpu_ns();
  counters.link_bytes = told.link_bytes();
  counters.recoveries = told.recoveries();
  counters.snapshots = told.snapshots();
  job.is_protected = told.is_protected();
  if (told.is_protected() || !told.unprotected_why().empty())
    job.unprotected_why = told.unprotected_why();
  job.recovering = told.recovering();
  if (job.waiting.empty() && !told.waiting().empty())
    log_warn("{}: waiting for memory: {}", describe(job), told.waiting());
  job.waiting = told.waiting();
  job.kept = told.kept();
  job.kept_why_not = told.why_not();
  job.count(std::move(counters), EventLoop::Clock::now());
}

}  // namespace

DeputyEvents::DeputyEvents(NodeContext& context, JobRegistry& jobs, Journal& journal,
                           Deputies& deputies, Moves& moves, Returns& returns, Recalls& recalls,
                           Recoveries& recoveries, Hooks hooks)
    : context_(context),
      jobs_(jobs),
      journal_(journal),
      deputies_(deputies),
      moves_(moves),
      returns_(returns),
      recalls_(recalls),
      recoveries_(recoveries),
      hooks_(std::move(hooks)) {
  const auto overdue = [this](const std::string& id, std::chrono::seconds silence) {
    if (const JobPtr job = jobs_.find(id)) handle_stuck_deputy(*job, deputies_, silence);
  };
  deputies.report_to({std::bind_front(&DeputyEvents::deputy_says, this),
                      std::bind_front(&DeputyEvents::deputy_gone, this), overdue});
}

void DeputyEvents::resume(const JobPtr& job) {
  if (job->goes_back) returns_.go_back_later(job, "it was forced home");
  if (const Status found = deputies_.find_again(*job); found) return;
  job->settle_counters();
  const bool was_held = job->deputy && job->state != JobState::kHome;
  job->deputy.reset();
  if (!was_held) {
    if (job->state != JobState::kLost) at_home(job);
    return;
  }
  // Its deputy has ended while there was no migrated. A process that it held may be dying of that.
  if (job->state != JobState::kEnded && !is_alive(*job)) note_unseen_end(jobs_, *job);
  inquests_[job->id] = context_.loop.after(kInquest, [this, job] {
    if (jobs_.find(job->id) == job) deputy_was_missed(job);
    inquests_.erase(job->id);
  });
}

void DeputyEvents::deputy_says(const std::string& id, const order::DeputyEvent& event) {
  const JobPtr job = jobs_.find(id);
  if (!job) return;
  if (std::exchange(job->deputy_killed_at, std::nullopt))
    log_info("{}: its deputy is responding again", describe(*job));
  switch (event.event_case()) {
    case order::DeputyEvent::kMoveEnded:
      if (event.move_ended().ok()) return moved(job, event.move_ended());
      return not_moved(job, event.move_ended());
    case order::DeputyEvent::kCounters:
      return take_counters(*job, event.counters());
    case order::DeputyEvent::kEnded:
      recoveries_.forget(*job);
      job->wait_status = event.ended().wait_status();
      change_job_state(*job, JobState::kEnded);
      jobs_.changed(*job);
      if (!event.ended().message().empty()) {
        log_info("{}: {}", describe(*job), event.ended().message());
        note_loss(*job);
      }
      return deputies_.expect_exit(id);
    case order::DeputyEvent::kStanding:
      return standing(job, event.standing());
    case order::DeputyEvent::kBodyLost:
      recoveries_.forget(*job);
      job->forget_body();
      job->body_lost = true;
      return log_warn("{}: {} is lost: {}; the process resumes at home from where it left in {} s",
                      describe(*job), job->where, event.body_lost().why(),
                      event.body_lost().wait_ms() / 1000);
    case order::DeputyEvent::kLost:
      return note_loss(*job);
    case order::DeputyEvent::kSilence:
      return fell_silent(job, event.silence());
    case order::DeputyEvent::kProgress: {
      local::MoveProgress progress;
      progress.set_bytes(event.progress().bytes());
      progress.set_left_bytes(event.progress().left_bytes());
      progress.set_rounds(event.progress().rounds());
      return moves_.note_progress(*job, progress);
    }
    case order::DeputyEvent::kWantsPlace:
      return recoveries_.find_place(job, event.wants_place());
    case order::DeputyEvent::kRecovered:
      return recovered(job, event.recovered());
    case order::DeputyEvent::kStop:
      job->stopped = event.stop().stopped();
      return;
    case order::DeputyEvent::kStopsProcess:
      return hooks_.stops_process(*job);
    case order::DeputyEvent::kPauseBegins:
      return hooks_.pause_begins(*job);
    case order::DeputyEvent::EVENT_NOT_SET:
      return log_warn("{}: unknown message from its deputy", describe(*job));
  }
}

void DeputyEvents::moved(const JobPtr& job, const order::MoveEnded& event) {
  if (!valid_name(event.to()))
    return log_warn("{}: its deputy reported an invalid node name", describe(*job));
  const bool to_home = event.to() == kHomeTarget || event.to() == context_.settings.node;
  const std::string from = event.from() == kHomeTarget ? context_.settings.node : event.from();
  job->where = to_home ? context_.settings.node : event.to();
  // The recovery that has made it a guest of this node was counted as its move home.
  const bool ends_recovery = to_home && from == context_.settings.node;
  if (!ends_recovery) job->moves += 1;
  recoveries_.forget(*job);
  if (event.for_protection())
    keep_home(*job, job->unprotected_why.empty() ? "it was unprotected on " + from
                                                 : job->unprotected_why);
  const auto stayed = EventLoop::Clock::now() - job->last_move;
  job->last_move = EventLoop::Clock::now();
  job->goes_back = false;
  job->forced_by.clear();
  job->away_rss_bytes = 0;
  job->silent = false;
  if (to_home) job->forget_body();
  log_info("{}: moved from {} to {}, frozen {:.1f} ms, {} bytes, epoch {} ({})", describe(*job),
           from, job->where, event.freeze_ns() / 1e6, event.bytes(), event.epoch(), event.reason());
  local::Migrated done;
  done.set_from(from);
  done.set_to(job->where);
  done.set_freeze_ns(event.freeze_ns());
  done.set_bytes(event.bytes());
  done.set_duration_ns(event.duration_ns());
  done.set_rounds(event.rounds());
  done.set_saved_bytes(event.saved_bytes());
  if (event.from() == kHomeTarget) {
    done.set_base_bytes(event.base_bytes());
    done.set_content_bytes(event.content_bytes());
    done.set_content_ns(event.content_ns());
    const std::uint64_t used = job->now.deputy_cpu_ns;
    done.set_home_cpu_ns(used - std::min(used, event.content_cpu_ns()));
  }
  if (!to_home) {
    change_job_state(*job, JobState::kAway);
    job->body_epoch = event.epoch();
    jobs_.changed(*job);
    if (!moves_.arrived(*job, event.epoch(), done)) journal_.ended(*job, event);
    return;
  }
  change_job_state(*job, JobState::kHome);
  jobs_.changed(*job);
  deputies_.expect_exit(job->id);
  const auto ordered_to = moves_.target(*job);
  if (ordered_to != kHomeTarget && !ends_recovery) journal_.ended(*job, event);
  const MoveReason reason = MoveReason::from_wire(event.reason());
  if (reason.cause() == MoveCause::kForced && !ends_recovery && !event.for_protection()) {
    job->forced_by = plain_words(reason.words());
    for (JobUsage* usage : job->usages())
      usage->add_forced_home(
          {job->pid, job->command, job->forced_by, std::chrono::nanoseconds(event.duration_ns())});
  }
  // One that was sent away is not wanted there.
  const bool may_return = !ordered_to && !recalls_.is_recalled(*job);
  if (event.for_instruction())
    returns_.lacked_instruction(*job, from);
  else if (event.for_protection())
    returns_.sent_home(*job, from, "it cannot be protected: " + job->home_for_protection);
  else if (may_return && reason.cause() == MoveCause::kForced)
    returns_.forced_home(job, from, reason.words(), stayed);
  moves_.came_home(job, event.reason(), done);
}

void DeputyEvents::not_moved(const JobPtr& job, const order::MoveEnded& event) {
  const bool too_long = event.error().size() > kMostWordsOfText;
  Error why = refusal(too_long ? "error message from its deputy is too long" : event.error(),
                      reason_named(event.error_code()));
  if (!too_long && reason_named(event.error_code()) == Reason::kUnprotected) {
    keep_home(*job, event.error());
    why = refusal(why_kept_home(event.error()), Reason::kUnprotected);
  }
  if (event.needed_bytes() > 0) why.kind = ErrorKind::kNodeRefused;
  job->away_rss_bytes = std::max(job->away_rss_bytes, event.needed_bytes());
  hooks_.has_let_go(*job);
  if (moves_.not_moved(*job, event, why)) return;
  log_warn("{}: could not move from {} to {}: {}", describe(*job), event.from(), event.to(),
           event.error());
  journal_.ended(*job, event);
  if (moves_.target(*job) || !job->moving()) return;
  // It was ordered before the restart.
  const bool was_leaving = job->state == JobState::kLeaving;
  change_job_state(*job, was_leaving ? JobState::kHome : JobState::kAway);
  if (was_leaving) deputies_.expect_exit(job->id);
  jobs_.changed(*job);
}

/// What the deputy has said before, to whom ever, is in this.
void DeputyEvents::standing(const JobPtr& job, const order::Standing& standing) {
  if (!valid_name(standing.where()))
    return log_warn("job {}: its deputy reported an invalid node name", job->pid);
  job->where = standing.where() == kHomeTarget ? context_.settings.node : standing.where();
  job->body_epoch = standing.epoch();
  job->moves = job->moves_before + standing.moves();
  job->silent = standing.silent();
  job->held_until = end_of_lease(standing.lease_left_ms());
  job->body_lost = standing.body_lost();
  job->stopped = standing.stopped();
  if (!moves_.target(*job)) change_job_state(*job, JobState::kAway);
  jobs_.changed(*job);
  log_info("job {}: reattached, on {}, epoch {}", job->pid, job->where, job->body_epoch);
  check_trust_in_place(job);
}

void DeputyEvents::recovered(const JobPtr& job, const order::Recovered& event) {
  if (!valid_name(event.to()))
    return log_warn("{}: its deputy reported an invalid node name", describe(*job));
  recoveries_.forget(*job);
  job->where = event.to() == kHomeTarget ? context_.settings.node : event.to();
  job->body_epoch = event.epoch();
  job->silent = false;
  job->held_until.reset();
  job->moves += 1;
  job->last_move = EventLoop::Clock::now();
  job->last_refusal = {};
  jobs_.changed(*job);
  log_info("{}: recovered from {} on {} in {:.1f} s, epoch {}", describe(*job), event.from(),
           job->where, event.duration_ns() / 1e9, event.epoch());
  journal_.recovered(*job, event);
  check_trust_in_place(job);
  recalls_.bring_home();
}

/// A move to there may have been under way when it was dropped from the list.
void DeputyEvents::check_trust_in_place(const JobPtr& job) {
  if (context_.membership->members().empty() || context_.membership->active(job->where)) return;
  recalls_.distrust_place_of(job);
}

void DeputyEvents::fell_silent(const JobPtr& job, const order::Silence& silence) {
  job->silent = silence.silent();
  job->held_until = end_of_lease(silence.lease_left_ms());
  if (job->silent) return log_warn("{}: {}", describe(*job), why_held(*job));
  log_info("{}: {} is reachable again", describe(*job), job->where);
  recoveries_.forget(*job);
  recalls_.bring_home();
}

void DeputyEvents::deputy_gone(const std::string& id, std::optional<int> wait_status,
                               JobStderr job_stderr) {
  const JobPtr job = jobs_.find(id);
  if (!job) return moves_.begin_deferred(id);
  const bool was_stuck = std::exchange(job->deputy_killed_at, std::nullopt).has_value();
  recoveries_.forget(*job);
  job->settle_counters();
  job->deputy.reset();
  job->forget_body();
  jobs_.changed(*job);
  const bool was_awaited = moves_.deputy_exited(*job);
  if (!was_awaited && job->state == JobState::kEnded) {
    moves_.finish(*job, process_gone("has exited"));
  } else if (!was_awaited && job->state != JobState::kHome) {
    // A process that was held hollow is dying now (EXITKILL), one that was not goes on: which
    // of the two is seen in a moment.
    if (job->away() || !is_alive(*job)) note_loss(*job);  // its parent may ask before that
    const std::string how =
        was_stuck ? "it was not responding and was killed" : describe_end(wait_status);
    auto voice = std::make_shared<JobStderr>(std::move(job_stderr));
    inquests_[id] = context_.loop.after(kInquest, [this, job, how, voice] {
      deputy_died(job, how, *voice);
      inquests_.erase(job->id);
      moves_.begin_deferred(job->id);
      hooks_.deputy_gone(job);
    });
    return;
  }
  moves_.begin_deferred(id);
  hooks_.deputy_gone(job);
}

/// It has ended though its process was away or on the way.
void DeputyEvents::deputy_died(const JobPtr& job, const std::string& how,
                               const JobStderr& job_stderr) {
  if (is_alive(*job)) {
    at_home(job);
    log_error("{}: its deputy died ({}); the process continues at home", describe(*job), how);
    moves_.finish(*job, unexpected_state("its deputy died (" + how + "); it continues at home"));
    return;
  }
  change_job_state(*job, JobState::kLost);
  note_loss(*job);
  jobs_.changed(*job);
  const std::string words = fmt::format("{}: was lost: its deputy died ({}) while it was on {}",
                                        job->pid, how, job->where);
  log_error("{}", words);
  job_stderr.say("drover: " + words);
  moves_.finish(*job, process_gone("was lost: its deputy died (" + how + ")"));
}

/// Nobody was there to hear how it ended: the process tells.
void DeputyEvents::deputy_was_missed(const JobPtr& job) {
  if (is_alive(*job)) {
    if (job->state != JobState::kLeaving) ++job->moves;
    log_info("job {}: is at home; its deputy exited while migrated was not running", job->pid);
    const bool unasked = job->away() && !recalls_.is_recalled(*job);
    const std::string from = job->where;
    at_home(job);
    if (unasked) returns_.forced_home(job, from, "something it did", Returns::kSettled);
  } else {
    log_info("job {}: exited while migrated was not running", job->pid);
  }
  hooks_.deputy_gone(job);
}

void DeputyEvents::at_home(const JobPtr& job) {
  change_job_state(*job, JobState::kHome);
  job->where = context_.settings.node;
  job->moves_before = job->moves;
  jobs_.changed(*job);
}

void DeputyEvents::note_loss(Job& job) const {
  if (!job.loss_noted) journal_.lost(job);
  note_lost_process(jobs_, job);
  if (job.options.on_loss == OnLoss::kRestart) hooks_.end_job(job);
}

}  // namespace drover
