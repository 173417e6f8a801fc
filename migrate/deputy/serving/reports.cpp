#include "migrate/deputy/serving/reports.h"

#include <poll.h>
#include <unistd.h>

#include "common/reason.h"

namespace drover {

void DeputyReports::alive() {
  if (std::chrono::steady_clock::now() - heartbeat_told_ > kHeartbeatPeriod * 5 / 4)
    control_.say_again(counters());
}

void DeputyReports::heard_heartbeat() {
  const auto now = std::chrono::steady_clock::now();
  if (now - heartbeat_told_ < kHeartbeatPeriod / 10) return;
  heartbeat_told_ = now;
  control_.say_again(counters());
}

void DeputyReports::progress(const TransferFigures& figures) {
  order::DeputyEvent event;
  event.mutable_progress()->set_bytes(figures.bytes);
  event.mutable_progress()->set_left_bytes(figures.left);
  event.mutable_progress()->set_rounds(figures.rounds);
  control_.say_again(event);
}

void DeputyReports::move_ended(const MoveReport& move, const Status& outcome) {
  order::DeputyEvent event;
  auto* ended = event.mutable_move_ended();
  ended->set_ok(outcome.ok());
  if (!outcome) {
    const Why why = reason_of(outcome.error());
    ended->set_error(why.words);
    ended->set_error_code(why.code());
  }
  ended->set_needed_bytes(move.needed_bytes);
  ended->set_from(move.from == home_node_ ? "home" : move.from);
  ended->set_to(move.to);
  ended->set_epoch(move.epoch);
  ended->set_freeze_ns(move.figures.freeze.count());
  ended->set_bytes(move.figures.transfer.bytes);
  ended->set_rounds(move.figures.transfer.rounds);
  ended->set_saved_bytes(std::min(move.figures.transfer.saved, move.figures.transfer.bytes));
  ended->set_again_without_pre_copy(move.again_without_pre_copy);
  ended->set_duration_ns((link_.clock().now() - move.began).count());
  ended->set_reason(move.reason.words());
  ended->set_for_instruction(move.reason.is_instruction());
  ended->set_for_protection(move.reason.is_for_protection());
  ended->set_base_bytes(move.figures.base_bytes);
  ended->set_content_bytes(move.figures.content_bytes);
  ended->set_content_ns(static_cast<std::uint64_t>(move.figures.content_time.elapsed_ns));
  ended->set_content_cpu_ns(static_cast<std::uint64_t>(move.figures.content_time.cpu_ns));
  const MoveTrace trace(link_.job(), move.epoch);
  if (outcome)
    trace.note("moved from {} to {}", move.from, move.to);
  else
    trace.note("not moved from {} to {}: {}", move.from, move.to, ended->error());
  ++(outcome ? moves_ : failed_moves_);
  say(counters());
  say(event);
}

void DeputyReports::standing(bool body_lost) {
  order::DeputyEvent event;
  event.mutable_standing()->set_where(link_.node());
  event.mutable_standing()->set_epoch(link_.epoch());
  event.mutable_standing()->set_moves(moves_);
  event.mutable_standing()->set_silent(said_silent_);
  if (said_silent_) event.mutable_standing()->set_lease_left_ms(link_.hold_left().count());
  event.mutable_standing()->set_body_lost(body_lost);
  event.mutable_standing()->set_stopped(said_stopped_);
  say(counters());
  say(event);
}

void DeputyReports::silence() {
  if (link_.silent() == said_silent_) return;
  said_silent_ = !said_silent_;
  order::DeputyEvent event;
  event.mutable_silence()->set_silent(said_silent_);
  if (said_silent_) event.mutable_silence()->set_lease_left_ms(link_.hold_left().count());
  say(event);
  const auto left = std::chrono::round<std::chrono::seconds>(link_.hold_left()).count();
  if (said_silent_ && !link_.is_lost() && left > 0)
    tell_user_of_silence(fmt::format("waiting for it for up to {} s", left));
}

void DeputyReports::stop(bool stopped) {
  if (std::exchange(said_stopped_, stopped) == stopped) return;
  order::DeputyEvent event;
  event.mutable_stop()->set_stopped(stopped);
  say(event);
}

void DeputyReports::body_lost(const Error& why, std::chrono::milliseconds wait) {
  order::DeputyEvent event;
  event.mutable_body_lost()->set_why(reason_of(why).words);
  event.mutable_body_lost()->set_wait_ms(wait.count());
  say(event);
}

void DeputyReports::lost() {
  order::DeputyEvent event;
  event.mutable_lost();
  say(event);
}

void DeputyReports::stops_process() {
  order::DeputyEvent event;
  event.mutable_stops_process();
  say(event);
}

void DeputyReports::pause_begins() {
  order::DeputyEvent event;
  event.set_pause_begins(true);
  say(event);
}

void DeputyReports::wants_place(const order::WantsPlace& wanted) {
  order::DeputyEvent event;
  *event.mutable_wants_place() = wanted;
  control_.say_again(counters());
  control_.say_again(event);
}

void DeputyReports::recovered(const std::string& from, std::uint64_t bytes,
                              std::chrono::nanoseconds duration) {
  order::DeputyEvent event;
  order::Recovered& recovered = *event.mutable_recovered();
  recovered.set_from(from);
  recovered.set_to(link_.node());
  recovered.set_epoch(link_.epoch());
  recovered.set_bytes(bytes);
  recovered.set_duration_ns(duration.count());
  ++moves_;
  said_silent_ = false;
  say(counters());
  say(event);
  inform_user(from + " is lost; the process was recovered on " + link_.node());
}

void DeputyReports::ended(int wait_status, const std::string& message) {
  if (message.empty()) say(counters());
  order::DeputyEvent event;
  event.mutable_ended()->set_wait_status(wait_status);
  event.mutable_ended()->set_message(message);
  say(event);
}

void DeputyReports::write_notice(Notice notice, const std::string& text) const {
  const OwnedFd err = process_.open(notice);
  if (!err) return;
  const std::string line = "drover: " + std::to_string(process_.pid) + ": " + text + "\n";
  pollfd takes{err.get(), POLLOUT, 0};
  if (poll(&takes, 1, 0) != 1) return;  // a reader that is in no hurry is not waited for
  if (write(err.get(), line.data(), line.size()) < 0)
    log_warn("cannot write to the job's standard error");
}

void DeputyReports::tell_user_of_silence(const std::string& consequence) {
  if (std::exchange(told_silence_, link_.heard_at()) != link_.heard_at())
    inform_user(link_.node() + " is not responding; " + consequence);
}

order::DeputyEvent DeputyReports::counters() const {
  order::DeputyEvent event;
  order::Counters& counters = *event.mutable_counters();
  counters.set_deputy_cpu_ns(now_ns(CLOCK_PROCESS_CPUTIME_ID));
  counters.set_link_bytes(link_.carried_bytes());
  counters.set_moves(moves_);
  counters.set_failed_moves(failed_moves_);
  count_(counters);
  return event;
}

/// What went wrong because the process has been killed is of no interest.
Why DeputyReports::reason_of(const Error& why) const {
  if (why.code == ESRCH || has_ended(process_.pid))
    return {Reason::kExited, "the process has exited"};
  return Why::of(why);
}

}  // namespace drover
