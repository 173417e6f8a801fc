// The deputy's part of a hop: the image goes from one guest to another, and home decides.
#include <poll.h>

#include <algorithm>
#include <cstring>

#include "common/net/silence.h"
#include "common/net/tls_socket.h"
#include "common/process/precedence.h"
#include "migrate/deputy/commit.h"
#include "migrate/deputy/deputy.h"
#include "migrate/lease.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::minutes kHopPatience{10};
/// For an image that may be on its way from a guest that is lost: until the target says that it
/// takes it, and from one such word to the next.
constexpr std::chrono::seconds kFirstSignPatience{1};
constexpr std::chrono::seconds kNextSignPatience{3};
/// For the source's answer when the target has the image already; the target waits for the commit
/// (see Guest::await_commit).
constexpr std::chrono::seconds kHopLastWordsPatience{1};

}  // namespace

void Deputy::hop(const order::Hop& order, OwnedFd socket) {
  const Precedence first(0);
  figures_ = {};
  const std::string from = where_;
  debug_.refresh();
  MoveTrace(job_, order.epoch())
      .note("ordered to move the process from {} to {}", from, order.target());
  auto target = open_channel(std::move(socket), order.key(), order.epoch(), order.protocol());
  Status outcome = target ? check_silence(kLease) : Status(target.error());
  if (outcome) outcome = hop_to(order, *target);
  if (done()) return;
  if (outcome) {
    where_ = order.target();
    epoch_ = order.epoch();
    dismiss_guest();
    channel_.emplace(*std::move(target));
    // Of the guest that was left; the new one has not been asked.
    answer_due_ = told_to_leave_ = body_over_ = false;
    put_aside_.clear();
    heard_ = Clock::now();
    Status status = server_->attach(*channel_);
    report_move(from, where_, outcome, MoveReason::asked());
    if (status && process_->view) status = process_->view->resume(*channel_);
    if (status) status = prepare_channel();
    if (status) status = server_->end_recall();
    if (!status) lost(status.error());
    return;
  }
  const std::uint64_t epoch = std::exchange(epoch_, order.epoch());
  report_move(from, order.target(), outcome, MoveReason::asked());
  epoch_ = epoch;
  if (target) static_cast<void>(target->close());
  stay(outcome.error());
}

Status Deputy::hop_to(const order::Hop& order, SecureChannel& target) {
  const MoveTrace hop_trace(job_, order.epoch());
  DROVER_CHECK(hop_trace.step("deputy.hop.connected"));
  if (!server_->children().empty())
    return try_again("it is waiting for a child of vfork to execute a program; try again");
  HopOrder hop_order;
  hop_order.epoch = order.epoch();
  hop_order.address = order.source_address();
  hop_order.protocol_between = std::min(channel_->protocol(), target.protocol());
  if (order.source_ticket().size() != hop_order.ticket.size()) {
    return malformed("invalid source ticket length");
  }
  std::memcpy(hop_order.ticket.data(), order.source_ticket().data(), hop_order.ticket.size());
  if (getentropy(hop_order.key.data(), hop_order.key.size()) != 0) {
    return errno_error("generate a channel key");
  }
  DROVER_CHECK(target.send(type(FrameType::kHop), hop_order.encode()));
  DROVER_CHECK(server_->begin_recall());
  const auto event = server_->take_event();
  if (event && event->kind == HomeEvent::Kind::kEnded) return on_event(*event);
  DROVER_CHECK(pause_view());
  const auto stopped_at = Clock::now();
  DROVER_CHECK(channel_->send(type(FrameType::kHop), hop_order.encode()));
  answer_due_ = told_to_leave_ = true;
  bounds_.reset();
  DROVER_CHECK(hop_trace.step("deputy.hop.ordered"));
  DROVER_CHECK(await_hop(target));
  if (done()) return {};
  DROVER_CHECK(server_->check_writes_arrived());
  DROVER_CHECK(server_->check_caught_up());
  DROVER_CHECK(hop_trace.step("deputy.hop.ready"));
  DROVER_CHECK(commit_hop(target, hop_trace));
  figures_.freeze = Clock::now() - stopped_at;
  return {};
}

// The old place hears of us all the time: if the hop fails, the process goes on there. If that is
// lost, the image may have left it before: the target knows.
Status Deputy::await_hop(SecureChannel& target) {
  const auto latest = Clock::now() + kHopPatience;
  auto deadline = latest;
  std::optional<Error> source_gone;
  bool ready = false;
  while (Clock::now() < deadline) {
    DROVER_TRY(const std::optional<Frame> answer, target.receive());
    if (answer && answer->type == type(FrameType::kHeartbeat)) {
      const auto next_sign = std::min(latest, Clock::now() + kNextSignPatience);
      if (source_gone) deadline = std::max(deadline, next_sign);
      continue;
    }
    if (answer && answer->type == type(FrameType::kReady)) {
      ready = true;
      deadline = Clock::now() + kHopLastWordsPatience;
    }
    if (answer && answer->type == type(FrameType::kFailed)) {
      // If that is because the source sends nothing, it has said so before.
      std::optional<Error> refused;
      while (!source_gone && !refused && !done()) {
        const auto heard = serve_source(refused);
        if (!heard || !*heard) break;
      }
      return done() ? Status{} : refused.value_or(failure_of(*answer));
    }
    // What the source has said of the program comes before its answer.
    if (ready && (source_gone || !answer_due_)) return {};
    bool heard = answer.has_value();
    if (!source_gone) {
      std::optional<Error> refused;
      const auto from_source = serve_source(refused);
      if (done()) return {};
      if (refused) return *refused;
      if (from_source) {
        heard = heard || *from_source;
      } else {
        source_gone = from_source.error();
        if (answer_due_) deadline = std::min(deadline, Clock::now() + kFirstSignPatience);
      }
    }
    if (heard) continue;
    pollfd ready[] = {{target.poll_fd(), POLLIN, 0},
                      {source_gone ? -1 : channel_->poll_fd(), channel_->poll_events(), 0}};
    poll(ready, 2, static_cast<int>(std::min(kHeartbeatPeriod, time_left(deadline)).count()));
  }
  if (ready) return {};
  return source_gone ? *source_gone : unreachable("timed out waiting for the image");
}

/// Takes a frame of the guest that was told to leave, if one is there: whether one was. An error
/// means that the guest is lost; `refused` is why it does not leave.
Result<bool> Deputy::serve_source(std::optional<Error>& refused) {
  DROVER_TRY(const std::optional<Frame> frame, receive_from_guest());
  if (frame && is_answer(*frame)) {
    heard_ = Clock::now();
    if (frame->type == type(FrameType::kFailed)) refused = failure_of(*frame);
    if (frame->type == type(FrameType::kImageSent)) {
      DROVER_TRY(const auto sent, decode_record<ImageSent>(frame->payload, "image sent"));
      figures_.bytes = sent.bytes;
    }
  } else if (frame && frame->type != type(FrameType::kNeedHome)) {
    DROVER_CHECK(on_body_frame(*frame));
  }
  DROVER_CHECK(server_->look());
  const auto event = server_->take_event();
  if (event && event->kind == HomeEvent::Kind::kEnded) DROVER_CHECK(on_event(*event));
  DROVER_CHECK(check_silence(kLease));
  DROVER_CHECK(beat());
  return frame.has_value();
}

Status Deputy::commit_hop(SecureChannel& target, const MoveTrace& hop_trace) {
  const CommitOrder order{CommitOrder::Move::kHop, commit(), server_->stop_begun()};
  return commit_body(target, order, hop_trace, [this] { static_cast<void>(say_alive()); });
}

}  // namespace drover
