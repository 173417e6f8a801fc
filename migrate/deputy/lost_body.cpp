// The deputy's part of a process whose memory is kept at home: if its body is lost and nothing that
// it has done since it left had an effect, it goes on from where it left.
#include <poll.h>
#include <unistd.h>

#include <algorithm>

#include "common/keepalive.h"
#include "common/log.h"
#include "common/net/tls_socket.h"
#include "migrate/deputy/body_end.h"
#include "migrate/deputy/deputy.h"
#include "migrate/lease.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
/// For a guest that can be heard to say that nothing of its body is left.
constexpr std::chrono::seconds kFarewell{2};
constexpr std::chrono::microseconds kNotice{10'000};
/// For a thread of P that is in a call at home which nothing interrupts.
constexpr std::chrono::seconds kHoldPatience{30};

std::string in_seconds(Clock::duration time) {
  return std::to_string(std::chrono::round<std::chrono::seconds>(time).count()) + " s";
}

}  // namespace

void Deputy::keep() {
  kept_.emplace(*process_, *server_, [this] { static_cast<void>(say_alive()); });
}

Status Deputy::drop_kept() {
  if (!kept_) return {};
  DROVER_TRY(const bool more, kept_->drop_some());
  busy_ = busy_ || more;
  return {};
}

/// The program's own end by SIGKILL would be P's: its body was killed by its node.
Status Deputy::check_killed_there(const Frame& frame) const {
  if (frame.type != type(FrameType::kFatal) || !kept_ || !kept_->whole()) return {};
  DROVER_TRY(const FatalMessage message, FatalMessage::decode(frame.payload));
  return message.info.si_signo == SIGKILL ? Status(process_gone("it killed the remote process"))
                                          : Status{};
}

/// From now on it waits until nothing of the body can run, with all threads of P stopped, so that
/// its signals wait for it.
void Deputy::begin_to_restore(const Error& why, bool listens) {
  if (listens) discard_body();
  channel_->abort();
  const auto silent = Clock::now();
  body_lost_ = {why, body_over_ ? silent : surely_ended(silent, lease_)};
  change_state(State::kBodyLost);
  report_body_lost(why, time_left(body_lost_->ended_by));
  static_cast<void>(server_->take_event());  // why it was to come home
  busy_ = true;
}

Status Deputy::take_lost_turn() {
  BodyLost& lost = *body_lost_;
  busy_ = false;
  if (!lost.is_held) {
    Status held = server_->break_off();
    lost.is_held = held.ok();
    if (!held && Clock::now() >= lost.ended_by + kHoldPatience) return held;
  }
  keep_alive();
  if (is_over_at_home() || !lost.is_held || Clock::now() < lost.ended_by) return {};
  if (const Status back = kept_->put_back(); !back) {
    kept_->give_up(back.error().message());
    return back.error().within("cannot restore the process");
  }
  log_info("job {}: resumes at home from where it left", job_);
  figures_ = {};
  commit_home([this, why = lost.why] {
    report_move(where_, "home", {}, MoveReason::forced(where_ + " is lost: " + why.message()));
  });
  return {};
}

/// A guest that can be heard is told to end its body, and says when it has.
void Deputy::discard_body() {
  const auto patience = Clock::now() + kFarewell;
  bool heard = !body_over_ && !silent() && channel_->send(type(FrameType::kDiscard), {}).ok();
  while (heard && !body_over_) {
    const auto frame = channel_->receive_within(time_left(patience));
    heard = frame.ok();
    body_over_ = heard && tells_end(*frame);
  }
}

/// Whether P has ended. A signal that waits and that the program lets end it does so now, unless P
/// is stopped: then when it is continued.
bool Deputy::is_over_at_home() {
  if (notices_end()) return true;
  HollowThread& leader = process_->threads.front();
  const int fatal = leader.state() == HollowThread::State::kStopped ? kept_->fatal_signal() : 0;
  if (fatal == 0 || !server_->notice_stop_without_body() || server_->stop_begun()) return false;
  if (!leader.begin_to_die(fatal)) return false;
  for (const auto patience = Clock::now() + kStopPatience; Clock::now() < patience;) {
    if (notices_end()) return true;
    usleep(kNotice.count());
  }
  return false;
}

bool Deputy::notices_end() {
  const Status looked = server_->look();
  const auto event = server_->take_event();
  std::optional<int> status;
  if (event && event->kind == HomeEvent::Kind::kEnded) status = event->wait_status;
  if (!looked && has_ended(pid_)) status = await_end();
  if (status) over(*status);
  return status.has_value();
}

/// But how things stand is said.
void Deputy::refuse_orders(const Error& why) {
  auto packet = control_.receive(std::chrono::milliseconds(0));
  order::DeputyOrder order;
  if (!packet || !*packet ||
      !order.ParseFromArray((*packet)->data.data(), static_cast<int>((*packet)->data.size()))) {
    return;
  }
  if (take_note(order)) return;
  if (order.has_report()) return report_standing();
  if (!order.has_hop() && !order.has_recall()) return;
  const std::uint64_t epoch = epoch_;
  if (order.has_hop()) epoch_ = order.hop().epoch();
  report_move(where_, order.has_hop() ? order.hop().target() : "home", why, MoveReason::asked());
  epoch_ = epoch;
}

void Deputy::report_body_lost(const Error& why, std::chrono::milliseconds wait) {
  std::string text =
      where_ + ", where the process was running, is lost: " + why.message() +
      "; the process resumes at home from where it left, losing the work of the last " +
      in_seconds(Clock::now() - left_);
  if (wait.count() > 0) {
    text += "; waiting " + in_seconds(wait) + " until it can no longer be running there";
  }
  log_error("job {}: {}", job_, text);
  tell_user(text);
  order::DeputyEvent event;
  event.mutable_body_lost()->set_why(reason_of(why));
  event.mutable_body_lost()->set_wait_ms(static_cast<std::uint32_t>(wait.count()));
  static_cast<void>(control_.say(event));
}

/// False if migrated has not killed the process in all that time.
bool Deputy::await_end_of_job() {
  constexpr std::chrono::minutes kLongestOutage{10};
  constexpr int kLooksInASecond = 100;
  order::DeputyEvent event;
  event.mutable_lost();
  const auto deadline = std::chrono::steady_clock::now() + kLongestOutage;
  for (int looks = 0; !has_ended(pid_); ++looks) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    if (looks % kLooksInASecond == 0) static_cast<void>(control_.say(event));
    usleep(1'000'000 / kLooksInASecond);
  }
  return true;
}

}  // namespace drover
