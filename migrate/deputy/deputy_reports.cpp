// What a deputy tells its migrated.
#include <algorithm>
#include <utility>

#include "common/clock.h"
#include "common/net/silence.h"
#include "migrate/deputy/deputy.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;

}  // namespace

void Deputy::report_move(const std::string& from, const std::string& to, const Status& outcome,
                         const MoveReason& reason) {
  order::DeputyEvent event;
  auto* ended = event.mutable_move_ended();
  ended->set_ok(outcome.ok());
  if (!outcome) ended->set_error(reason_of(outcome.error()));
  if (!outcome && outcome.error().kind == ErrorKind::kNodeRefused && room_.shortage() && !hop_)
    ended->set_needed_bytes(std::max<std::uint64_t>(room_.size(), 1));
  ended->set_from(from == home_node_ ? "home" : from);
  ended->set_to(to);
  ended->set_epoch(epoch_);
  ended->set_freeze_ns(static_cast<std::uint64_t>(figures_.freeze.count()));
  ended->set_bytes(figures_.transfer.bytes);
  ended->set_rounds(figures_.transfer.rounds);
  ended->set_saved_bytes(std::min(figures_.transfer.saved, figures_.transfer.bytes));
  ended->set_again_without_pre_copy(again_without_pre_copy_);
  ended->set_duration_ns(static_cast<std::uint64_t>((Clock::now() - move_began_).count()));
  ended->set_reason(reason.words());
  ended->set_for_instruction(reason.is_instruction());
  ended->set_content_bytes(figures_.content_bytes);
  if (outcome)
    trace().note("moved from {} to {}", from, to);
  else
    trace().note("not moved from {} to {}: {}", from, to, ended->error());
  ++(outcome ? moves_ : failed_moves_);
  static_cast<void>(control_.say(counters()));
  static_cast<void>(control_.say(event));
}

/// What went wrong because the process has been killed is of no interest.
std::string Deputy::reason_of(const Error& why) const {
  return why.code == ESRCH || has_ended(pid_) ? "the process has exited" : why.message();
}

order::DeputyEvent Deputy::counters() const {
  order::DeputyEvent event;
  auto* counters = event.mutable_counters();
  counters->set_deputy_cpu_ns(static_cast<std::uint64_t>(now_ns(CLOCK_PROCESS_CPUTIME_ID)));
  if (channel_) counters->set_round_trip_ns(least_round_trip(channel_->poll_fd()).count());
  for (const auto& [number, count] : counters_.calls) {
    auto* call = counters->add_calls();
    call->set_number(number);
    call->set_served(count.served);
    call->set_forced_home(count.forced_home);
    call->set_answered_away(count.answered_away);
  }
  counters->set_moves(moves_);
  counters->set_waiting(memory_wait_.reason());
  counters->set_failed_moves(failed_moves_);
  if (process_) counters->set_away_ns(static_cast<std::uint64_t>((Clock::now() - left_).count()));
  counters->set_remote_cpu_ns(remote_cpu_ns_);
  if (server_) counters->set_charged_cpu_ns(server_->charged_cpu_ns());
  counters->set_kept(kept_ && kept_->whole());
  if (kept_) counters->set_why_not(kept_->why_not());
  return event;
}

/// To a migrated that has been started again, and may not know what its predecessor has heard.
void Deputy::report_standing() {
  order::DeputyEvent event;
  event.mutable_standing()->set_where(where_);
  event.mutable_standing()->set_epoch(epoch_);
  event.mutable_standing()->set_moves(moves_);
  event.mutable_standing()->set_silent(said_silent_);
  if (said_silent_) event.mutable_standing()->set_lease_left_ms(lease_left_ms());
  event.mutable_standing()->set_body_lost(state_ == State::kBodyLost);
  event.mutable_standing()->set_stopped(said_stopped_);
  event.mutable_standing()->set_oldest_protocol(kOldestProtocol);
  event.mutable_standing()->set_newest_protocol(kNewestProtocol);
  static_cast<void>(control_.say(counters()));
  static_cast<void>(control_.say(event));
}

void Deputy::report_progress() {
  constexpr std::chrono::milliseconds kPeriod{200};
  if (Clock::now() - std::max(progress_reported_, move_began_) < kPeriod) return;
  progress_reported_ = Clock::now();
  order::DeputyEvent event;
  event.mutable_progress()->set_bytes(figures_.transfer.bytes);
  event.mutable_progress()->set_left_bytes(figures_.transfer.left);
  event.mutable_progress()->set_rounds(figures_.transfer.rounds);
  control_.say_again(event);
}

void Deputy::report_ended(int wait_status, const std::string& message) {
  order::DeputyEvent event;
  event.mutable_ended()->set_wait_status(wait_status);
  event.mutable_ended()->set_message(message);
  static_cast<void>(control_.say(event));
}

void Deputy::report_silence() {
  if (silent() == said_silent_) return;
  said_silent_ = !said_silent_;
  order::DeputyEvent event;
  event.mutable_silence()->set_silent(said_silent_);
  if (said_silent_) event.mutable_silence()->set_lease_left_ms(lease_left_ms());
  static_cast<void>(control_.say(event));
}

void Deputy::report_stop(bool stopped) {
  if (std::exchange(said_stopped_, stopped) == stopped) return;
  order::DeputyEvent event;
  event.mutable_stop()->set_stopped(said_stopped_);
  static_cast<void>(control_.say(event));
}

}  // namespace drover
