#include "migrate/migrated/moves/moves.h"

#include <fmt/format.h>
#include <sys/wait.h>

#include <algorithm>

#include "common/foreign_words.h"
#include "common/local/messages.h"
#include "common/log.h"
#include "common/names.h"
#include "migrate/lease.h"
#include "migrate/migrated/jobs/job_state.h"
#include "migrate/migrated/moves/stuck_deputy.h"
#include "remote-syscall/home/threads/hollow_thread.h"

namespace drover {
namespace {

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

/// Of one whose node is silent: what will become of it, and when.
std::string why_held(const Job& job) {
  std::string words = "is held: " + job.where + " is unreachable";
  if (!job.held_until) return words;
  const std::chrono::duration<double> left = *job.held_until - EventLoop::Clock::now();
  return words + fmt::format("; if this persists, {} in {:.0f} s",
                             job.kept ? job.where + " is considered lost" : "the process is killed",
                             std::max(left.count(), 0.0));
}

std::string describe(const Job& job) {
  return fmt::format("job {} ({})", job.pid, plain_words(job.command));
}

/// A program's loader has yet to map its libraries, which would bring it home from an older node,
/// and to choose their code by the CPU.
bool takes_at_exec(const peer::Prepared& place) {
  return place.protocol() >= kFirstWithMappings && !place.shows_own_cpu();
}

/// The move of one that is where it was to go.
local::Migrated nowhere(const Job& job) {
  local::Migrated move;
  move.set_from(job.where);
  move.set_to(job.where);
  return move;
}

}  // namespace

Moves::Moves(NodeContext& context, Children& children, Dialler& dialler, Peers& peers,
             JobRegistry& jobs, DeputyGone deputy_gone)
    : context_(context),
      dialler_(dialler),
      peers_(peers),
      jobs_(jobs),
      deputy_gone_(std::move(deputy_gone)),
      machine_(own_machine()),
      deputies_(
          context, children,
          {[this](const std::string& job, const order::DeputyEvent& event) {
             deputy_says(job, event);
           },
           [this](const std::string& job, std::optional<int> wait_status, JobStderr job_stderr) {
             this->deputy_gone(job, wait_status, std::move(job_stderr));
           },
           [this](const std::string& job, std::chrono::seconds silence) {
             deputy_overdue(job, silence);
           }}) {}

void Moves::migrate(const JobPtr& job, const std::string& target, const MoveReason& reason,
                    Done done, MoveTiming timing) {
  const bool homeward = target == kHomeTarget || target == context_.settings.node;
  // mosrun has become another program since it registered.
  if (const auto process = read_process(job->pid)) job->command = process->command;
  const auto refuse = [&](const Error& why) {
    job->last_refusal = fmt::format("cannot move to {}: {}", target, why.message());
    job->last_move = EventLoop::Clock::now();
    jobs_.changed(*job);
    log_info("{}: {}", describe(*job), job->last_refusal);
    done(why);
  };
  if (moves_.count(job->id) || job->moving()) return refuse(try_again("is already being moved"));
  if (!homeward && checkpoints_.is_wanted_home(*job))
    return refuse(try_again("is being checkpointed"));
  if (job->state == JobState::kHome) {
    if (homeward) {
      stop_going_back(*job);
      return done(nowhere(*job));
    }
    if (deputies_.present(job->id)) {
      if (reason.cause() != MoveCause::kAsked || after_arrival_.contains(job->id))
        return refuse(try_again("is still arriving at home"));
      after_arrival_[job->id] = [=, this] { migrate(job, target, reason, done, timing); };
      return;
    }
    if (const Status good = check_target(target); !good) return refuse(good.error());
    const auto against = reasons(*job);
    if (!against.empty()) return refuse(unmovable("declined: " + against.front()));
    return begin(job, JobState::kLeaving, target, reason, std::move(done), timing);
  }
  if (!job->away())
    return refuse(process_gone(job->state == JobState::kLost ? "is lost" : "has exited"));
  if (!deputies_.present(job->id))
    return refuse(unreachable("has a deputy that is not accepting commands"));
  if (const auto against = reasons(*job); !against.empty())
    return refuse(try_again(against.front()));
  if (homeward)
    return begin(job, JobState::kComingHome, kHomeTarget, reason, std::move(done), timing);
  if (target == job->where) return done(nowhere(*job));
  if (const Status good = check_target(target); !good) return refuse(good.error());
  begin(job, JobState::kHopping, target, reason, std::move(done), timing);
}

std::vector<std::string> Moves::reasons(const Job& job) const {
  if (job.state == JobState::kLost || job.state == JobState::kEnded) return {"has exited"};
  if (job.deputy_killed_at) return {why_held_for_deputy(job)};
  if (job.moving()) return {"is already being moved"};
  if (job.body_lost)
    return {
        fmt::format("is waiting for the remote process on {} to exit: that node is lost, and the "
                    "job will resume at home from where it left",
                    job.where)};
  if (job.silent) return {why_held(job)};
  if (job.away()) return {};
  const auto process = read_process(job.pid);
  if (!process || process->start_ticks != job.start_ticks) return {"has exited"};
  return objections_to_moving(*process, context_.settings.allow_root_jobs, false);
}

Status Moves::check_target(const std::string& target) const {
  const Member* member = context_.membership->find(target);
  if (member == nullptr) return node_refusal(target + " is not a node of the cluster");
  if (member->revoked) return node_refusal(target + " has been revoked");
  if (!context_.membership->active(context_.settings.node))
    return refusal("this node is not a member of a cluster");
  if (!context_.estranged.empty())
    return refusal("this node " + context_.estranged + " (mosctl status)");
  const auto& zones = context_.settings.send_zones;
  if (std::ranges::find(zones, member->zone) == zones.end())
    return node_refusal(
        fmt::format("{} is in zone {}, to which this node does not send jobs (send-zones)", target,
                    member->zone));
  return {};
}

void Moves::begin(const JobPtr& job, JobState kind, const std::string& target,
                  const MoveReason& reason, Done done, MoveTiming timing) {
  if (target != job->options.run_on) stop_going_back(*job);
  auto move = std::make_shared<Move>();
  move->job = job;
  move->kind = kind;
  move->target = target;
  move->reason = reason;
  move->done = std::move(done);
  move->timing = timing;
  moves_.emplace(job->id, move);
  change_job_state(*job, kind);
  if (kind != JobState::kComingHome) return connect(move);  // which writes that down
  jobs_.changed(*job);
  recall(move);
}

void Moves::connect(const MovePtr& move) {
  move->epoch = ++move->job->epoch;
  jobs_.changed(*move->job);
  move->trace().note("process {}: connecting to {} ({})", move->job->pid, move->target,
                     move->reason.words());
  peers_.connect(move->target,
                 [this, move](Result<Peers::LinkName> link) { link_ready(move, std::move(link)); });
}

void Moves::recall(const MovePtr& move) {
  move->trace().note("process {}: recalling it from {} ({})", move->job->pid, move->job->where,
                     move->reason.words());
  if (!deputy_minds_memory(*move->job)) {
    MemoryClaim& claim = move->claim.emplace(deputies_.claims_file(), move->job->pid);
    if (const auto fits = claim.renew(move->job->away_rss_bytes); !fits)
      return fail(move, fits.error());
  }
  order::DeputyOrder order;
  order.mutable_recall()->set_reason(MoveReason::asked().words());
  order.mutable_recall()->set_distrusted(is_distrusted(*move->job));
  order.mutable_recall()->set_pre_copy_from(pre_copy_from(*move));
  move->ordered = true;
  ordered_or_failed(move, deputies_.give_order(move->job->id, order));
}

/// A deputy that has just ended takes no order, but what it said last is on its way.
void Moves::ordered_or_failed(const MovePtr& move, const Status& ordered) {
  if (!ordered && ordered.error().code != EPIPE) fail(move, ordered.error());
}

void Moves::link_ready(const MovePtr& move, Result<Peers::LinkName> link) {
  if (!current(move)) return;
  if (!link) return fail(move, link.error());
  if (const Status passed = move->trace().step("migrated.home.linked"); !passed)
    return fail(move, passed.error());
  const auto process = read_process(move->job->pid);
  if (!process) return fail(move, process_gone("has exited"));
  move->link = *link;
  peer::PeerMessage message;
  peer::PrepareBody& prepare = *message.mutable_prepare_body();
  prepare.set_job(move->job->id);
  prepare.set_epoch(move->epoch);
  prepare.set_pid(move->job->pid);
  prepare.set_uid(move->job->uid);
  prepare.set_gid(move->job->gid);
  move->rss_bytes = std::max(move->job->away_rss_bytes, process->rss_bytes + process->swap_bytes);
  prepare.set_memory_bytes(std::max(move->job->options.memory_bytes, move->rss_bytes));
  *prepare.mutable_home() = machine_;
  prepare.set_link(to_field(*link));
  prepare.set_from_guest(move->kind == JobState::kHopping);
  const auto spoken = spoken_by_deputy(*move);
  if (!spoken) return fail(move, spoken.error());
  move->spoken = *spoken;
  prepare.set_oldest_protocol(spoken->oldest);
  prepare.set_newest_protocol(spoken->newest);
  prepare.set_more_follow(move->timing.more_follow);
  move->asked_at = wall_clock();
  questions_->ask(move->target, std::move(message), [this, move](Result<peer::PeerMessage> answer) {
    place_ready(move, std::move(answer));
  });
  if (move->timing.at_exec && current(move)) start_deputy_ahead(*move);
}

/// While the target starts its guest supervisor.
void Moves::start_deputy_ahead(Move& move) {
  move.surroundings = DeputySurroundings::of(move.job->pid);
  const auto waiting = std::ranges::count_if(moves_, [&](const auto& other) {
    return !other.second->ordered && other.second->surroundings == move.surroundings;
  });
  deputies_.keep_spares(*move.surroundings, static_cast<std::size_t>(waiting), kAheadOfMove);
  // With spares on both nodes the preparation is short, and the program spends it on its libraries,
  // which cost home less to load than to serve.
  if (!move.timing.more_follow && take_at_exec_.contains(move.target))
    deputies_.stop_early(move.job->pid, *move.surroundings, kAheadOfMove);
}

void Moves::place_ready(const MovePtr& move, Result<peer::PeerMessage> answer) {
  if (!answer && current(move) && answer.error().code == ENOLINK && !move->linked_anew) {
    // It ended there without our hearing of it.
    move->linked_anew = true;
    peers_.forget(move->target, move->link);
    return connect(move);
  }
  if (!answer) return current(move) ? fail(move, answer.error()) : void();
  move->prepared = true;
  if (!current(move)) return;
  move->place = answer->prepared();
  if (const std::uint32_t told = move->place.protocol(); !move->spoken.has(told))
    return fail(move, node_refusal(fmt::format(
                          "{} chose version {} of the protocol, but this node speaks {}",
                          move->target, told, in_words(move->spoken))));
  if (takes_at_exec(move->place))
    take_at_exec_.insert(move->target);
  else
    take_at_exec_.erase(move->target);
  if (const Status passed = move->trace().step("migrated.home.prepared"); !passed)
    return fail(move, passed.error());
  const auto skew = least_clock_skew(
      move->asked_at, std::chrono::nanoseconds(move->place.realtime_ns()), wall_clock());
  if (skew > kMostClockSkew)
    return fail(move, refusal(fmt::format("the clock of {} differs from this node's by {} ms",
                                          move->target, skew / std::chrono::milliseconds(1))));
  const auto ticket = parse_ticket(field_bytes(move->place.home_ticket()));
  const Member* member = context_.membership->active(move->target);
  if (!ticket || member == nullptr)
    return fail(move, node_refusal(move->target + " is no longer a member"));
  dialler_.dial(member->addresses, {Preamble::Kind::kBodyChannel, *ticket},
                [this, move](Result<OwnedFd> socket) { socket_ready(move, std::move(socket)); });
}

void Moves::socket_ready(const MovePtr& move, Result<OwnedFd> socket) {
  if (!current(move)) return;
  if (!socket) return fail(move, socket.error());
  if (const Status passed = move->trace().step("migrated.home.dialled"); !passed)
    return fail(move, passed.error());
  if (move->kind == JobState::kLeaving)
    if (const Status started = start_deputy(*move); !started) return fail(move, started.error());
  ordered_or_failed(move, order_deputy(move, *socket));
}

/// A new one speaks what this node does; one that has been there longer may be of another version.
Result<ProtocolRange> Moves::spoken_by_deputy(const Move& move) const {
  const ProtocolRange own = context_.settings.speaks;
  if (move.kind == JobState::kLeaving || !move.job->deputy) return own;
  const ProtocolRange its = move.job->deputy->speaks;
  if (const auto both = common_protocols(own, its)) return *both;
  return refusal(fmt::format("has a deputy that speaks {}, but this node speaks {}", in_words(its),
                             in_words(own)));
}

Status Moves::start_deputy(Move& move) {
  const JobPtr& job = move.job;
  if (!move.surroundings) move.surroundings = DeputySurroundings::of(job->pid);
  DROVER_TRY(job->deputy, deputies_.start(*job, *move.surroundings));
  job->lease = lease_of(*job);
  job->moves_before = job->moves;
  jobs_.changed(*job);
  return {};
}

Status Moves::order_deputy(const MovePtr& move, const OwnedFd& socket) {
  DROVER_TRY(const Ticket ticket, parse_ticket(field_bytes(move->place.home_ticket())));
  const auto key =
      peers_.body_key(move->target, move->link, false, move->job->id, move->epoch, ticket);
  if (!key) return unreachable("this node " + key.error().message());
  order::DeputyOrder order;
  if (move->kind == JobState::kLeaving) {
    order::Outbound& outbound = *order.mutable_outbound();
    outbound.set_job(move->job->id);
    outbound.set_epoch(move->epoch);
    outbound.set_pid(move->job->pid);
    outbound.set_target(move->target);
    outbound.set_key(to_field(*key));
    outbound.set_root_allowed(context_.settings.allow_root_jobs);
    outbound.set_protocol(move->place.protocol());
    outbound.set_lease_ms(static_cast<std::uint32_t>(move->job->lease.count()));
    outbound.set_keep_memory(move->job->options.keep_memory);
    outbound.set_synchronous(move->job->options.synchronous);
    outbound.set_ends_with_job(move->job->options.on_loss == OnLoss::kRestart);
    outbound.set_claims_file(deputies_.claims_file());
    outbound.set_pre_copy_from(pre_copy_from(*move));
    outbound.set_at_exec(move->timing.at_exec && takes_at_exec(move->place));
  } else {
    const Member* member = context_.membership->active(move->target);
    if (member == nullptr) return node_refusal(move->target + " is no longer a member");
    order::Hop& hop = *order.mutable_hop();
    hop.set_epoch(move->epoch);
    hop.set_target(move->target);
    hop.set_key(to_field(*key));
    hop.set_source_address(format_data_address(member->addresses.front()));
    hop.set_source_ticket(move->place.source_ticket());
    hop.set_protocol(move->place.protocol());
    hop.set_pre_copy_from(pre_copy_from(*move));
    hop.set_at_once(is_at_once(*move));
  }
  DROVER_CHECK(deputies_.give_order(move->job->id, order, &socket));
  move->trace().note("order sent to the deputy");
  move->ordered = true;
  return {};
}

/// False if the move has been given up while one of its steps was under way.
bool Moves::current(const MovePtr& move) const {
  const auto found = moves_.find(move->job->id);
  return found != moves_.end() && found->second == move;
}

void Moves::fail(const MovePtr& move, const Error& why) {
  release_place(*move);
  Job& job = *move->job;
  if (job.moving())
    change_job_state(job, move->kind == JobState::kLeaving ? JobState::kHome : JobState::kAway);
  deputies_.let_go_on(job.pid);
  if (move->kind == JobState::kLeaving && !move->ordered) deputies_.dismiss(job.id);
  finish(move, why);
}

void Moves::job_ended(const JobPtr& job) {
  returns_.erase(job->id);
  const auto found = moves_.find(job->id);
  if (found != moves_.end()) fail(MovePtr(found->second), process_gone("has exited"));
}

/// Tells the target, if it was asked for a place, that nobody will come; one with a body in it
/// pays no heed. Said even if no answer has come: that may be on its way.
void Moves::release_place(const Move& move) {
  if (move.asked_at.count() == 0) return;
  peer::PeerMessage message;
  message.mutable_release_body()->set_job(move.job->id);
  message.mutable_release_body()->set_epoch(move.epoch);
  questions_->tell(move.target, std::move(message));
}

void Moves::finish(const MovePtr& move, Result<local::Migrated> outcome) {
  if (!current(move)) return;
  moves_.erase(move->job->id);
  Job& job = *move->job;
  job.last_move = EventLoop::Clock::now();
  if (outcome) {
    move->trace().note("move to {} completed", move->target);
    job.last_refusal.clear();
    if (move->kind == JobState::kComingHome) unwanted_places_.erase(job.id);
  } else {
    job.last_refusal =
        fmt::format("cannot move to {}: {}", move->target, outcome.error().message());
    move->trace().note("{}", job.last_refusal);
    log_info("{}: {}", describe(job), job.last_refusal);
  }
  jobs_.changed(job);
  journal_->ended(job, move->target, move->reason, outcome);
  const bool more_follow = outcome && move->timing.more_follow;
  move->done(std::move(outcome));
  if (more_follow && move->surroundings)
    deputies_.keep_spares(*move->surroundings, kSpareDeputies, kSpareDeputyLife);
  if (move->kind != JobState::kComingHome) bring_home();
}

void Moves::deputy_says(const std::string& id, const order::DeputyEvent& event) {
  const JobPtr job = jobs_.find(id);
  if (!job) return;
  if (std::exchange(job->deputy_killed_at, std::nullopt))
    log_info("{}: its deputy is responding again", describe(*job));
  switch (event.event_case()) {
    case order::DeputyEvent::kMoveEnded:
      return move_ended(job, event.move_ended());
    case order::DeputyEvent::kCounters: {
      JobCounters counters;
      for (const order::CallCount& call : event.counters().calls())
        counters.calls[is_call(call.number()) ? call.number() : kNoSuchCall] +=
            CallCounter{call.served(), call.forced_home(), call.answered_away()};
      counters.failed_moves = event.counters().failed_moves();
      counters.away_ns = event.counters().away_ns();
      counters.remote_cpu_ns = event.counters().remote_cpu_ns();
      counters.charged_cpu_ns = event.counters().charged_cpu_ns();
      counters.deputy_cpu_ns = event.counters().deputy_cpu_ns();
      counters.round_trip_ns = event.counters().round_trip_ns();
      if (job->waiting.empty() && !event.counters().waiting().empty())
        log_warn("{}: waiting for memory: {}", describe(*job), event.counters().waiting());
      job->waiting = event.counters().waiting();
      job->kept = event.counters().kept();
      job->kept_why_not = event.counters().why_not();
      return job->count(std::move(counters), EventLoop::Clock::now());
    }
    case order::DeputyEvent::kEnded:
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
      job->forget_body();
      job->body_lost = true;
      return log_warn("{}: {} is lost: {}; the process resumes at home from where it left in {} s",
                      describe(*job), job->where, event.body_lost().why(),
                      event.body_lost().wait_ms() / 1000);
    case order::DeputyEvent::kLost:
      return note_loss(*job);
    case order::DeputyEvent::kSilence:
      return fell_silent(job, event.silence());
    case order::DeputyEvent::kProgress:
      if (const auto move = moves_.find(id); move != moves_.end()) {
        local::MoveProgress& progress = move->second->progress.emplace();
        progress.set_bytes(event.progress().bytes());
        progress.set_left_bytes(event.progress().left_bytes());
        progress.set_rounds(event.progress().rounds());
      }
      return;
    case order::DeputyEvent::kStop:
      job->stopped = event.stop().stopped();
      return;
    case order::DeputyEvent::EVENT_NOT_SET:
      return log_warn("{}: unknown message from its deputy", describe(*job));
  }
}

void Moves::move_ended(const JobPtr& job, const order::MoveEnded& event) {
  const auto found = moves_.find(job->id);
  const MovePtr move = found == moves_.end() ? nullptr : found->second;
  if (event.ok() && !valid_name(event.to()))
    log_warn("{}: its deputy reported an invalid node name", describe(*job));
  else if (event.ok())
    moved(job, move, event);
  else
    not_moved(job, move, event);
}

void Moves::moved(const JobPtr& job, const MovePtr& move, const order::MoveEnded& event) {
  const bool to_home = event.to() == kHomeTarget || event.to() == context_.settings.node;
  const std::string from = event.from() == kHomeTarget ? context_.settings.node : event.from();
  job->where = to_home ? context_.settings.node : event.to();
  job->moves += 1;
  const auto stayed = EventLoop::Clock::now() - job->last_move;
  job->last_move = EventLoop::Clock::now();
  job->goes_back = false;
  // Until its node reports. The size of a program at its exec says nothing.
  job->away_rss_bytes = move && !to_home && !move->timing.at_exec ? move->rss_bytes : 0;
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
    done.set_content_bytes(event.content_bytes());
    done.set_home_cpu_ns(job->now.deputy_cpu_ns);
  }
  if (!to_home) {
    change_job_state(*job, JobState::kAway);
    job->body_epoch = event.epoch();
    jobs_.changed(*job);
    if (move && move->epoch == event.epoch()) return finish(move, done);
    return journal_->ended(*job, event);
  }
  change_job_state(*job, JobState::kHome);
  jobs_.changed(*job);
  deputies_.expect_exit(job->id);
  if (!move || move->kind != JobState::kComingHome) journal_->ended(*job, event);
  const MoveReason reason = MoveReason::from_wire(event.reason());
  if (event.for_instruction())
    lacked_instruction(*job, from);
  else if (!move && reason.cause() == MoveCause::kForced)
    forced_home(job, from, reason.words(), stayed);
  if (!move) return;
  if (move->kind == JobState::kComingHome) {
    move->outcome = std::make_unique<Result<local::Migrated>>(done);
    return;
  }
  // Its user wants it there, from wherever it is by now.
  if (move->reason.cause() == MoveCause::kAsked) {
    move->done = [this, job, target = move->target, asked = std::move(move->done)](const auto&) {
      migrate(job, target, MoveReason::asked(), asked);
    };
  }
  fail(move, try_again("it came home in the meantime: " + event.reason()));
}

void Moves::not_moved(const JobPtr& job, const MovePtr& move, const order::MoveEnded& event) {
  const bool too_long = event.error().size() > kMostWordsOfText;
  Error why = refusal(too_long ? "error message from its deputy is too long" : event.error());
  if (event.needed_bytes() > 0) why.kind = ErrorKind::kNodeRefused;
  job->away_rss_bytes = std::max(job->away_rss_bytes, event.needed_bytes());
  const bool ours = move && (move->kind == JobState::kComingHome || move->epoch == event.epoch());
  if (!ours) {
    log_warn("{}: could not move from {} to {}: {}", describe(*job), event.from(), event.to(),
             event.error());
    journal_->ended(*job, event);
    if (!move && job->moving()) earlier_move_failed(job);
    return;
  }
  release_place(*move);
  change_job_state(*job, move->kind == JobState::kLeaving ? JobState::kHome : JobState::kAway);
  if (move->kind != JobState::kLeaving || !deputies_.present(job->id)) return finish(move, why);
  // Its process is at home, so the deputy exits.
  deputies_.expect_exit(job->id);
  move->outcome = std::make_unique<Result<local::Migrated>>(why);
  move->is_to_be_repeated = event.again_without_pre_copy() && !move->without_pre_copy;
}

void Moves::fell_silent(const JobPtr& job, const order::Silence& silence) {
  job->silent = silence.silent();
  job->held_until = end_of_lease(silence.lease_left_ms());
  if (job->silent) return log_warn("{}: {}", describe(*job), why_held(*job));
  log_info("{}: {} is reachable again", describe(*job), job->where);
  bring_home();
}

std::optional<EventLoop::Clock::time_point> Moves::end_of_lease(std::uint32_t left_ms) {
  if (left_ms == 0) return std::nullopt;
  return EventLoop::Clock::now() + std::chrono::milliseconds(left_ms);
}

/// The shortest makes a deputy end its process as soon as it notices the silence.
std::chrono::milliseconds Moves::lease_of(const Job& job) const {
  return job.options.on_loss == OnLoss::kKill ? kLease : context_.settings.lease;
}

void Moves::deputy_overdue(const std::string& id, std::chrono::seconds silence) {
  if (const JobPtr job = jobs_.find(id)) handle_stuck_deputy(*job, deputies_, silence);
}

void Moves::deputy_gone(const std::string& id, std::optional<int> wait_status,
                        JobStderr job_stderr) {
  const JobPtr job = jobs_.find(id);
  const auto next_move = after_arrival_.extract(id);
  if (!job) return next_move ? next_move.mapped()() : void();
  const bool was_stuck = std::exchange(job->deputy_killed_at, std::nullopt).has_value();
  job->settle_counters();
  job->deputy.reset();
  job->forget_body();
  jobs_.changed(*job);
  const auto found = moves_.find(id);
  const MovePtr move = found == moves_.end() ? nullptr : found->second;
  if (move && move->is_to_be_repeated) return repeat_without_pre_copy(move);
  if (move && move->outcome) {
    const auto outcome = std::move(move->outcome);
    finish(move, std::move(*outcome));
  } else if (job->state == JobState::kEnded) {
    if (move) finish(move, process_gone("has exited"));
  } else if (job->state != JobState::kHome) {
    // A process that was held hollow is dying now (EXITKILL), one that was not goes on: which
    // of the two is seen in a moment.
    if (job->away() || !is_alive(*job)) note_loss(*job);  // its parent may ask before that
    const std::string how =
        was_stuck ? "it was not responding and was killed" : describe_end(wait_status);
    auto voice = std::make_shared<JobStderr>(std::move(job_stderr));
    inquests_[id] = context_.loop.after(kInquest, [this, job, how, voice] {
      deputy_died(job, how, *voice);
      inquests_.erase(job->id);
      deputy_gone_(job);
    });
    return;
  }
  if (next_move) next_move.mapped()();
  deputy_gone_(job);
}

/// It has ended though its process was away or on the way.
void Moves::deputy_died(const JobPtr& job, const std::string& how, const JobStderr& job_stderr) {
  const auto found = moves_.find(job->id);
  const MovePtr move = found == moves_.end() ? nullptr : found->second;
  if (is_alive(*job)) {
    at_home(job);
    log_error("{}: its deputy died ({}); the process continues at home", describe(*job), how);
    if (move) finish(move, unexpected_state("its deputy died (" + how + "); it continues at home"));
    return;
  }
  change_job_state(*job, JobState::kLost);
  note_loss(*job);
  jobs_.changed(*job);
  const std::string words = fmt::format("{}: was lost: its deputy died ({}) while it was on {}",
                                        job->pid, how, job->where);
  log_error("{}", words);
  job_stderr.say("drover: " + words);
  if (move) finish(move, process_gone("was lost: its deputy died (" + how + ")"));
}

}  // namespace drover
