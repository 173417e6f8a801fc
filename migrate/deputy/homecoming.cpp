// The deputy's part of the way home: the image is taken into the process that was left behind.
#include <poll.h>

#include <algorithm>

#include "common/log.h"
#include "common/process/precedence.h"
#include "migrate/deputy/deputy.h"
#include "migrate/deputy/untold_signals.h"
#include "migrate/deputy/vfork_parents.h"
#include "migrate/deputy/waiting_image.h"
#include "migrate/image/page_stream.h"
#include "migrate/lease.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
/// For the answer of a guest that may still be dialling, or sending to, the target of a hop.
constexpr std::chrono::seconds kHopAnswerGrace{60};

/// What a body has used when it was stopped for its image.
CpuUsedMessage cpu_used_by(const ProcessState& state) {
  CpuUsedMessage used;
  used.process = state.cpu.used;
  for (const ThreadState& thread : state.threads) {
    used.threads.push_back({thread.tid, 0, thread.cpu.used});
  }
  return used;
}

}  // namespace

void Deputy::come_home(const MoveReason& reason) {
  const Precedence first(0);
  debug_.refresh();
  trace().note("bringing the process home from {} ({})", where_, reason.words());
  const bool forced = reason.cause() == MoveCause::kForced;
  if (forced && server_->kill_if_output_lost()) return;
  if (forced) move_began_ = Clock::now();
  // One that is held for a silent guest is not to be lost for an order.
  const Status heard = check_silence(kLease);
  if (!heard && forced) postponed_ = reason;
  const Status outcome = heard ? rebuild_at_home() : heard;
  if (done()) return;  // it ended before it could be stopped
  if (!outcome) {
    const Status hollow = drop_image();  // first: who hears of the failure may look at its memory
    report_move(where_, "home", outcome, reason);
    stay(outcome.error(), hollow);
    return;
  }
  commit_home([this, reason] {
    static_cast<void>(trace().step("deputy.home.resumed"));  // nothing can fail any more
    report_move(where_, "home", {}, reason);
    dismiss_guest();
  });
}

/// P runs another program, and is free of us: the process is at home, and its body is of no use.
void Deputy::executed(const std::string& call) {
  figures_ = {};
  move_began_ = Clock::now();
  commit_home([this, call] {
    report_move(where_, "home", {}, MoveReason::forced(call));
    dismiss_guest();
  });
}

/// `hollow`: whether P is as it was before the move. If not, the process is lost.
void Deputy::stay(const Error& why, const Status& hollow) {
  log_error("job {}: {}", job_, why.message());
  Status status = await_answer();
  if (done()) return;
  if (status) status = hollow;
  if (status && process_->view) status = process_->view->resume(*channel_);
  if (status) status = channel_->send(type(FrameType::kImageRefused), {});
  told_to_leave_ = false;
  if (status) status = server_->end_recall();
  if (!status) lost(status.error());
}

// A guest that was told to leave answers once; what it had sent until then is of no use now.
Status Deputy::await_answer() {
  if (bounds_)
    bounds_->begin_anew(Clock::now(), lease_);
  else
    bounds_.emplace(Clock::now(), machine_memory(),
                    std::max<Clock::duration>(kHopAnswerGrace, lease_));
  while (answer_due_) {
    DROVER_TRY(const std::optional<Frame> frame, receive_during_move());
    if (done()) return {};
    if (!frame) continue;
    if (is_answer(*frame)) break;
    const auto kind = static_cast<FrameType>(frame->type);
    if (kind == FrameType::kLayout || kind == FrameType::kPages || kind == FrameType::kState ||
        kind == FrameType::kNeedHome) {
      continue;
    }
    DROVER_CHECK(on_body_frame(*frame));
  }
  return {};
}

bool Deputy::is_answer(const Frame& frame) {
  const auto kind = static_cast<FrameType>(frame.type);
  if (kind != FrameType::kImageEnd && kind != FrameType::kImageSent && kind != FrameType::kFailed) {
    return false;
  }
  answer_due_ = false;
  return true;
}

/// A frame of a guest that was told to leave, if one comes in a heartbeat's time. The guest has to
/// get on with it; and the process's user, who may lose patience before we do, may kill it.
Result<std::optional<Frame>> Deputy::receive_during_move() {
  DROVER_CHECK(server_->look());
  const auto event = server_->take_event();
  if (event && event->kind == HomeEvent::Kind::kEnded) {
    DROVER_CHECK(on_event(*event));
    return std::optional<Frame>();
  }
  static_cast<void>(say_alive());  // what has come can be taken all the same
  DROVER_TRY(std::optional<Frame> frame, receive_from_guest());
  if (frame) heard_ = Clock::now();
  const bool cut = cut_off();
  if (cut || !silent()) report_silence();
  if (cut) DROVER_CHECK(check_silence(lease_));
  if (frame) DROVER_CHECK(bounds_->take(*frame, Clock::now()));
  const auto patience = bounds_->patience(Clock::now());
  if (patience.count() == 0) return Error{ETIMEDOUT, "receive the process image"};
  if (frame) return frame;
  pollfd ready[] = {{channel_->poll_fd(), channel_->poll_events(), 0}, {control_.fd(), POLLIN, 0}};
  poll(ready, 2, static_cast<int>(std::min(patience, kHeartbeatPeriod).count()));
  if (ready[1].revents != 0) take_order();
  return std::optional<Frame>();
}

Status Deputy::rebuild_at_home() {
  figures_ = {};
  DROVER_CHECK(server_->settle_writes());
  DROVER_CHECK(server_->begin_recall());
  const auto event = server_->take_event();
  if (event && event->kind == HomeEvent::Kind::kEnded) return on_event(*event);
  DROVER_CHECK(pause_view());
  DROVER_CHECK(trace().step("deputy.home.call-settled"));
  const auto stopped_at = Clock::now();
  DROVER_CHECK(channel_->send(type(FrameType::kRecall), {}));
  answer_due_ = told_to_leave_ = true;
  pages_dropped_ = false;
  bounds_.emplace(Clock::now(), machine_memory());
  DROVER_CHECK(trace().step("deputy.home.recalled"));

  HomeRebuild rebuild(process_->threads, process_->memory, *process_->pages, process_->contents,
                      process_->kept_pages, process_->view.get(), &process_->kin, &process_->held);
  ProcessState state;
  DROVER_CHECK(take_image(rebuild, state));
  if (done()) return {};
  DROVER_CHECK(server_->settle_writes());
  DROVER_CHECK(rebuild.put_kin_back());
  end_view();
  DROVER_CHECK(trace().step("deputy.home.pages-taken"));
  DROVER_CHECK(rebuild.load(state));
  DROVER_CHECK(trace().step("deputy.home.loaded"));
  DROVER_CHECK(server_->notice_stop());
  const auto end = server_->take_event();
  if (end && end->kind == HomeEvent::Kind::kEnded) return on_event(*end);
  add_unforwarded(state, *server_);
  DROVER_TRY(const auto families, server_->children().coming_home());
  for (const auto& family : families) rebuild.keep_stopped(family.parent);
  DROVER_CHECK(server_->give_back_timers(cpu_used_by(state)));
  Status finished = rebuild.finish(state);
  for (const auto& one : rebuild.displaced()) server_->add_unforwarded(one.tid, one.signals);
  if (!finished) return finished;
  figures_.freeze = Clock::now() - stopped_at;
  server_->children().let_go();
  if (!families.empty()) dismiss_guest();
  release_vfork_parents(families);
  return {};
}

// As long as P can go on from where it left if this fails, nothing is done to it before all has
// come.
Status Deputy::take_image(HomeRebuild& rebuild, ProcessState& state) {
  std::optional<Layout> layout;
  WaitingImage waiting(kept_ && kept_->whole() ? free_memory() / 2 : 0);
  const auto take_waiting = [&]() -> Status {
    while (const auto frame = waiting.next()) {
      DROVER_CHECK(take_part(*frame, rebuild, layout, state));
      static_cast<void>(say_alive());
    }
    return {};
  };
  for (;;) {
    DROVER_TRY(std::optional<Frame> next, receive_during_move());
    if (done()) return {};
    if (!next && cut_off()) return check_silence(kLease);
    if (!next) continue;
    Frame& frame = *next;
    if (is_answer(frame) && frame.type == type(FrameType::kFailed)) return failure_of(frame);
    if (frame.type == type(FrameType::kImageEnd)) {
      if (pages_dropped_) return try_again("its control group was frozen during the move");
      DROVER_CHECK(take_waiting());
      if (!layout || state.threads.empty()) return malformed("incomplete image");
      return {};
    }
    if (frame.type == type(FrameType::kNeedHome)) continue;  // it is on its way already
    if (is_of_the_image(frame)) {
      const bool waits = !layout && waiting.put(frame);
      if (waits) continue;
      DROVER_CHECK(take_waiting());
      DROVER_CHECK(take_part(frame, rebuild, layout, state));
      continue;
    }
    DROVER_CHECK(on_body_frame(frame));
    const auto event = server_->take_event();
    if (event && event->kind == HomeEvent::Kind::kEnded) return on_event(*event);
  }
}

Status Deputy::take_part(const Frame& frame, HomeRebuild& rebuild, std::optional<Layout>& layout,
                         ProcessState& state) {
  if (frame.type == type(FrameType::kState)) {
    DROVER_TRY(state, ProcessState::decode(frame.payload, channel_->protocol()));
    remote_cpu_ns_ = std::max(remote_cpu_ns_, state.cpu.used.runtime);
    return {};
  }
  if (frame.type == type(FrameType::kPages)) {
    if (!layout) return malformed("pages received before the layout");
    // Who waits for one of them goes on with it.
    const auto write = [this](ForeignAddress at, ByteView pages) {
      return process_->view ? process_->view->put(at, pages) : process_->memory.write(at, pages);
    };
    const auto take = [&](ForeignAddress at, ByteView pages) {
      return process_->kin.take(at, pages, write);
    };
    DROVER_TRY(const std::uint64_t n, receive_pages(take, layout->areas, frame.payload));
    figures_.bytes += n;
    return {};
  }
  if (layout) return malformed("duplicate layout in the image");
  DROVER_TRY(layout, Layout::decode(frame.payload));
  if (layout->scratch != process_->threads.front().scratch().range()) {
    return malformed("the image has a different scratch area");
  }
  if (kept_) kept_->give_up("the memory kept at home was already released for its return");
  DROVER_CHECK(process_->barred.open(process_->threads.front(), process_->memory));
  DROVER_CHECK(rebuild.lay_out(*layout));
  return trace().step("deputy.home.laid-out");
}

}  // namespace drover
