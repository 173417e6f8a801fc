#include "migrate/deputy/recovery/recovery.h"

#include <algorithm>

#include "common/log.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

constexpr std::chrono::seconds kShortestSilence{3};
constexpr std::uint32_t kMostReplays = 3;
/// With a doubt, a replay may fail by chance.
constexpr std::uint32_t kMostDoubtfulReplays = 8;
constexpr std::uint32_t kMostLostPlaces = 6;
/// Or a process that is killed for its memory would tour the cluster.
constexpr std::size_t kMostRecoveries = 5;
constexpr std::chrono::hours kRecoveriesCountFor{1};
constexpr std::chrono::minutes kPlacePatience{10};
constexpr std::chrono::seconds kPauseAfterRefusal{3};

}  // namespace

Status Recovery::check_possible() const {
  DROVER_CHECK(check_limits());
  return protection_.stored().check_whole();
}

std::string Recovery::why_unprotected() const {
  const Status allowed = check_limits();
  return allowed ? protection_.why_not() : allowed.error().message();
}

Status Recovery::check_limits() const {
  if (attempt_ && attempt_->heard_at == link_.heard_at()) DROVER_CHECK(attempt_->may_go_on);
  if (recent_.size() == kMostRecoveries && now() - recent_.front() < kRecoveriesCountFor)
    return refusal(fmt::format("it has been recovered {} times within an hour", kMostRecoveries));
  return {};
}

void Recovery::take_place(order::Recover place, std::vector<OwnedFd> fds) {
  if (!is_under_way()) return;
  if (attempt_->target && place.epoch() == attempt_->target->link().epoch() &&
      place.target() == attempt_->target->link().node() && !place.error().empty())
    return note_lost_place(node_refusal(place.error()));
  if (place.request() != request_) return;
  ++request_;
  if (fds.size() != 1) return note_refusal(place.error());
  attempt_->place = std::move(place);
  attempt_->socket = std::move(fds.front());
}

bool Recovery::tend() {
  // A sleep of this node counts against no limit.
  const auto before = std::exchange(tended_at_, now());
  const auto passed = std::min<std::chrono::nanoseconds>(tended_at_ - before, 2 * kHeartbeatPeriod);
  end_if_heard();
  if (!attempt_ && is_due() && check_possible()) begin();
  if (!is_under_way()) return false;
  attempt_->may_go_on = check_possible();
  if (!attempt_->may_go_on) {
    attempt_->target.reset();
    return false;
  }
  if (const auto place = std::exchange(attempt_->place, {})) {
    if (const Status used = use_place(*place); !used) note_lost_place(used.error());
    return false;  // the old body is listened to first
  }
  if (!attempt_->target) {
    ask_for_place(passed);
    return false;
  }
  return serve_replay(passed);
}

void Recovery::end_if_heard() {
  if (attempt_ && attempt_->heard_at != link_.heard_at()) attempt_.reset();
}

int Recovery::target_fd() const {
  return attempt_ && attempt_->target ? attempt_->target->link().to_poll().fd : -1;
}

Status Recovery::finish() {
  const Attempt done = *std::exchange(attempt_, std::nullopt);
  HomeServer& server = process_.server();
  const std::string lost = link_.node();
  link_.channel().abort();
  DROVER_CHECK(done.target->commit(server.threads().stop_begun() || server.is_halted()));
  link_ = std::move(done.target->link());
  protection_.note_recovery();
  ++count_;
  if (recent_.size() == kMostRecoveries) recent_.pop_front();
  recent_.push_back(now());
  reports_.recovered(lost, link_.channel().bytes_sent(), now() - done.began);

  DROVER_CHECK(server.attach_replayed(link_.channel()));
  DROVER_CHECK(process_.resume_view());
  return server.end_recall();
}

bool Recovery::take_turn_to_come_home() {
  constexpr std::chrono::seconds kBetweenTries{10};
  if (now() < comes_home_at_) return false;
  comes_home_at_ = now() + kBetweenTries;
  return true;
}

// A recovery throws away the work since the last effect, so a node gets as long as that may take.
bool Recovery::is_due() const {
  if (link_.is_lost()) return true;
  const auto patience = std::clamp<LinkClock::Millis>(
      std::chrono::ceil<LinkClock::Millis>(protection_.work()), kShortestSilence, link_.lease());
  // A supervisor that is only busy has a kernel that answers.
  return link_.waited() > patience &&
         (link_.silent() || link_.unacknowledged_for() > kShortestSilence - kHeartbeatPeriod);
}

void Recovery::begin() {
  attempt_ = Attempt{link_.heard_at(), now(), now()};
  ++request_;
  link_.trace().note("recovering the process from {}", link_.node());
  if (!link_.is_lost()) reports_.tell_user_of_silence("recovering the process");
}

// Frames that wait need the old supervisor's credit and answers, which end with its link.
void Recovery::ask_for_place(std::chrono::nanoseconds passed) {
  if (link_.has_deferred() || !process_.server().has_served_all()) return;
  attempt_->waited_for_place += passed;
  if (now() < attempt_->ask_at) return;
  attempt_->ask_at = now() + kHeartbeatPeriod;
  order::WantsPlace wanted;
  wanted.set_request(request_);
  wanted.set_failures(attempt_->failures);
  wanted.set_work_ms(static_cast<std::uint64_t>(protection_.work() / std::chrono::milliseconds(1)));
  wanted.set_bytes(protection_.bytes());
  reports_.wants_place(wanted);
  if (attempt_->waited_for_place > std::max<LinkClock::Millis>(kPlacePatience, link_.hold()))
    attempt_->may_go_on =
        refusal(attempt_->refusal.empty() ? "migrated is not responding" : attempt_->refusal);
}

void Recovery::note_refusal(const std::string& why) {
  if (std::exchange(attempt_->refusal, why).empty())
    reports_.inform_user("waiting for a node to recover it on: " + why);
  attempt_->ask_at = now() + kPauseAfterRefusal;
}

// With a doubt, exact replays and reruns take turns, since either may fail by chance. They do so in
// pairs, so that each of two places gets both. Without one, it is the place that has failed, as a
// rule.
bool Recovery::is_turn_of_rerun() const {
  if (attempt_->has_rerun) return false;
  if (!has_doubt()) return attempt_->failures == kMostReplays - 1;
  return attempt_->failures % 4 == 1 || attempt_->failures % 4 == 2;
}

bool Recovery::has_doubt() const {
  return process_.away().threads.size() > 1 || protection_.stored().head().doubt != Doubt::kNone;
}

Status Recovery::use_place(const order::Recover& place) {
  const pid_t pid = process_.away().pid;
  attempt_->replayed_for = {};
  SupervisorLink link(link_.clock(), link_.job(), place.target(), place.epoch(), link_.lease());
  DROVER_CHECK(link.open(std::move(attempt_->socket), place.key(), pid));
  std::unique_ptr<RerunService> rerun;
  if (is_turn_of_rerun()) {
    rerun = std::make_unique<RerunService>(process_, protection_);
    if (const Status begun = rerun->begin(link_); !begun) {
      log_warn("job {}: no rerun: {}", link_.job(), begun.error().message());
      rerun.reset();
    } else {
      log_info("job {}: a rerun begins", link_.job());
    }
  }
  attempt_->target = std::make_unique<ReplayTarget>(std::move(link), protection_, process_.away(),
                                                    std::move(rerun));
  return attempt_->target->send_image(now() - link_.heard_at(), [&]() -> Status {
    if (!link_.is_heartbeat_due()) return {};
    static_cast<void>(link_.say_alive());
    if (is_old_link_readable()) return try_again("its node may be back");
    return has_ended(pid) ? process_gone("the process has exited") : Status{};
  });
}

// All replays together get the time of one. Its supervisor knows better why it has failed, and so
// has a little longer to say so.
bool Recovery::serve_replay(std::chrono::nanoseconds passed) {
  ReplayTarget& target = *attempt_->target;
  attempt_->replayed_for += passed;
  const Result<bool> is_ready = target.serve();
  if (is_ready && *is_ready && target.rerun() == nullptr) return true;
  if (is_ready && *is_ready)
    commit_rerun();
  else if (!is_ready && target.link().has_failed())
    note_lost_place(is_ready.error());
  else if (!is_ready)
    note_failure(is_ready.error());
  else if (attempt_->spent + attempt_->replayed_for > target.time_limit() + kLease)
    note_failure(unreachable("timed out waiting for the replay"));
  return false;
}

// From here on the old body cannot go on. The new image is stored and has no journal, so any node
// can start it, also after another loss.
void Recovery::commit_rerun() {
  const std::unique_ptr<ReplayTarget> done = std::move(attempt_->target);
  log_info("job {}: a rerun has caught up", link_.job());
  link_.channel().abort();
  attempt_->may_go_on = done->rerun()->commit(done->rerun_end());
  if (!attempt_->may_go_on) return protection_.drop(attempt_->may_go_on.error().message());
  if (done->rerun_end().repeats_output) reports_.inform_user("some of its output may be repeated");
  attempt_->has_rerun = true;
  attempt_->failures = attempt_->lost_places = 0;
  attempt_->spent = {};
  attempt_->ask_at = now();
}

bool Recovery::is_old_link_readable() const {
  pollfd old{link_.to_poll().fd, POLLIN, 0};
  return poll(&old, 1, 0) > 0;
}

void Recovery::note_failure(const Error& why) {
  log_warn("job {}: replay failed: {}", link_.job(), why.message());
  attempt_->spent += attempt_->replayed_for;
  // One that has gone astray has taken longer than this, and so would the next.
  constexpr std::chrono::seconds kForShortReplays{30};
  const bool has_time =
      attempt_->failures == 0 || attempt_->spent < kForShortReplays + 4 * protection_.work();
  attempt_->target.reset();
  attempt_->ask_at = now();
  if (++attempt_->failures < (has_doubt() ? kMostDoubtfulReplays : kMostReplays) && has_time)
    return;
  const std::string doubt = protection_.why_not();
  attempt_->may_go_on = refusal(why.message() + (doubt.empty() ? "" : " (" + doubt + ")"));
}

void Recovery::note_lost_place(const Error& why) {
  log_warn("job {}: replay interrupted: {}", link_.job(), why.message());
  attempt_->target.reset();
  attempt_->ask_at = now();
  if (!is_old_link_readable() && ++attempt_->lost_places >= kMostLostPlaces)
    attempt_->may_go_on = refusal(why.message());
}

}  // namespace drover
