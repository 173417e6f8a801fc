// The states that a deputy goes through when its process comes home or hops. Each `take_` function
// is one turn of the loop, and does not wait.
#include <algorithm>
#include <utility>

#include "common/log.h"
#include "migrate/deputy/departure/commit.h"
#include "migrate/deputy/deputy.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
/// For the answer of a guest that may still be dialling, or sending to, the target of a hop.
constexpr std::chrono::seconds kHopAnswerGrace{60};
/// Most children of vfork(2) need a few dozen round trips.
constexpr std::chrono::seconds kChildPatience{2};
/// Of a hop, of which home sees nothing. A gigabit link carries 400 GB in it.
constexpr std::chrono::hours kLongestPreparation{1};
/// A pre-copy sends some memory again, but gives up long before it has sent all so many times.
constexpr std::uint64_t kMostCopies = 4;

}  // namespace

// ---------------------------------------------------------------------------- both ways

void Deputy::begin_move() {
  debug_.refresh();
  figures_ = {};
  prepared_ = hurried_ = false;
  cancelled_.reset();
  needs_home_.reset();
  bounds_.reset();
}

Status Deputy::take_pre_copy_turn() {
  DROVER_CHECK(take_serving_turn());
  if (!is_pre_copying()) return {};
  // One that is held for a silent guest is not to be lost for a move.
  Status went = cancelled_ ? Status(*cancelled_) : check_silence(kLease);
  if (went) went = hop_ ? prepare_hop() : prepare_homecoming();
  if (!went && !done()) fail_move(went.error());
  return {};
}

Status Deputy::send_prepare(const PrepareOrder& order) {
  guest_prepares_ = true;
  return channel_->send(type(FrameType::kPrepare), order.encode());
}

/// The guest may have sent more by now, which is dropped until it has answered.
void Deputy::unprepare() {
  if (!std::exchange(guest_prepares_, false)) return;
  ++unprepares_due_;
  static_cast<void>(channel_->send(type(FrameType::kUnprepare), {}));  // it fails again
}

bool Deputy::is_of_pre_copy(const Frame& frame) const {
  const auto kind = static_cast<FrameType>(frame.type);
  if (channel_->protocol() < kFirstWithPreCopy) return false;
  if (kind == FrameType::kPrepared || kind == FrameType::kUnprepare || kind == FrameType::kProgress)
    return true;
  return ImageReceiver::takes(frame) && (unprepares_due_ > 0 || state_ == State::kPreCopyHome);
}

Status Deputy::on_pre_copy_frame(Frame frame) {
  const auto kind = static_cast<FrameType>(frame.type);
  if (unprepares_due_ > 0) {
    if (kind == FrameType::kUnprepare) --unprepares_due_;
  } else if (kind == FrameType::kProgress) {
    return on_progress(frame);
  } else if (kind == FrameType::kPrepared) {
    prepared_ = true;
    if (state_ == State::kPreCopyHop && !frame.payload.empty()) cancelled_ = failure_of(frame);
  } else if (kind != FrameType::kUnprepare && !cancelled_) {
    Status taken = bounds_->take(frame, Clock::now());
    if (taken) taken = homecoming_->take(std::move(frame));
    if (taken) return {};
    if (room_.shortage() && !room_.holds_as_much()) {
      cancelled_ = taken.error();
      return {};
    }
    log_info("job {}: coming home without pre-copy: {}", job_, taken.error().message());
    unprepare();
    begin_homecoming();
    hurried_ = true;
  }
  return {};
}

// Until a page is sent again, what has been sent and what is left add up to the image.
Status Deputy::on_progress(const Frame& frame) {
  DROVER_TRY(figures_.transfer, decode_record<TransferFigures>(frame.payload, "progress"));
  report_progress();
  const TransferFigures& told = figures_.transfer;
  if (!homecoming_ || told.rounds > (is_pre_copying() ? 1 : 0)) return {};
  Status fits = room_.expect(told.bytes + told.left);
  if (fits || !is_pre_copying()) return fits;
  cancelled_ = fits.error();
  return {};
}

/// Stops serving, and tells the guest to stop its body and send the rest.
Status Deputy::order_to_leave(FrameType order, ByteView payload) {
  if (!precedence_) precedence_.emplace(0);
  DROVER_CHECK(server_->begin_recall());
  if (notices_end_event()) return {};
  DROVER_CHECK(pause_view());
  if (cancelled_) return *cancelled_;  // by a freeze just now: the guest has forgotten its rounds
  if (homecoming_) DROVER_CHECK(trace().step("deputy.home.call-settled"));
  paused_at_ = Clock::now();
  DROVER_CHECK(channel_->send(type(order), payload));
  answer_due_ = told_to_leave_ = busy_ = true;
  guest_prepares_ = false;
  return {};
}

bool Deputy::notices_end_event() {
  const auto event = server_->take_event();
  if (event && event->kind == HomeEvent::Kind::kEnded) on_end(*event);
  return done();
}

/// The process stays where it is, unless nothing is left there.
void Deputy::fail_move(const Error& why) {
  const bool has_recalled = precedence_.has_value();
  hollow_ = {};
  unprepare();
  if (hop_) {
    const std::uint64_t epoch = std::exchange(epoch_, hop_->order().epoch());
    report_move(where_, hop_->order().target(), why, MoveReason::asked());
    epoch_ = epoch;
    if (hop_->target()) static_cast<void>(hop_->target()->close());
    hop_.reset();
    server_->children().set_awaited(false);
    bounds_.reset();
  } else {
    homecoming_.reset();
    if (has_recalled) hollow_ = drop_image();  // first: who hears of it may look at its memory
    room_.end();
    report_move(where_, "home", why, why_home_);
  }
  log_error("job {}: {}", job_, why.message());
  // The thread that waits for that goes on only after a recall.
  if (!has_recalled && needs_home_) postponed_ = std::exchange(needs_home_, std::nullopt);
  if (!has_recalled) return serve_again();
  if (bounds_)
    bounds_->begin_anew(Clock::now(), lease_);
  else
    bounds_.emplace(Clock::now(), machine_memory(),
                    std::max<Clock::duration>(kHopAnswerGrace, lease_));
  change_state(State::kAwaitAnswer);
  busy_ = true;
}

// A guest that was told to leave answers once; what it had sent until then is of no use now.
Status Deputy::take_answer_turn() {
  if (answer_due_) {
    DROVER_TRY(std::optional<Frame> frame, receive_during_move());
    if (!frame || is_answer(*frame) || frame->type == type(FrameType::kNeedHome)) return {};
    return ImageReceiver::takes(*frame) ? Status{} : on_body_frame(*std::move(frame));
  }
  DROVER_CHECK(hollow_);
  if (process_->view) DROVER_CHECK(process_->view->resume(*channel_));
  DROVER_CHECK(channel_->send(type(FrameType::kImageRefused), {}));
  told_to_leave_ = false;
  serve_again();
  return server_->end_recall();
}

void Deputy::serve_again() {
  change_state(State::kServe);
  precedence_.reset();
  bounds_.reset();
  busy_ = guest_has_more_ = child_signalled_ = view_has_faults_ = true;
}

bool Deputy::is_answer(const Frame& frame) {
  const auto kind = static_cast<FrameType>(frame.type);
  if (kind != FrameType::kImageEnd && kind != FrameType::kImageSent && kind != FrameType::kFailed) {
    return false;
  }
  answer_due_ = false;
  return true;
}

/// A frame of a guest that was told to leave, if one is there. The guest has to get on with it; and
/// the process's user, who may lose patience before we do, may kill it.
Result<std::optional<Frame>> Deputy::receive_during_move() {
  DROVER_CHECK(server_->look());
  if (notices_end_event()) return std::optional<Frame>();
  static_cast<void>(say_alive());  // what has come can be taken all the same
  DROVER_TRY(std::optional<Frame> frame, receive_from_guest());
  busy_ = frame.has_value();
  if (frame) heard_ = Clock::now();
  const bool cut = cut_off();
  if (cut || !silent()) report_silence();
  if (cut) DROVER_CHECK(check_silence(lease_));
  if (frame) DROVER_CHECK(bounds_->take(*frame, Clock::now()));
  if (bounds_->patience(Clock::now()).count() == 0)
    return Error{ETIMEDOUT, "receive the process image"};
  return frame;
}

// ---------------------------------------------------------------------------- home

void Deputy::come_home(const MoveReason& reason, std::uint64_t pre_copy_from) {
  if (state_ == State::kPreCopyHop) fail_move(try_again("it has to come home first; try again"));
  const bool forced = reason.cause() == MoveCause::kForced;
  if (forced && server_->kill_if_output_lost()) return;
  if (state_ == State::kPreCopyHome) {  // its thread waits, and so pre-copy gains nothing any more
    hurried_ = true;
    needs_home_ = reason;
    return;
  }
  if (forced && (!room_.is_due() || !room_.begin())) {
    room_.end();
    postponed_ = reason;
    return;
  }
  begin_move();
  why_home_ = reason;
  trace().note("bringing the process home from {} ({})", where_, reason.words());
  if (forced) move_began_ = Clock::now();
  begin_homecoming();
  // One that is held for a silent guest is not to be lost for an order.
  Status went = check_silence(kLease);
  if (!went && forced) needs_home_ = reason;
  if (went && !forced) went = room_.begin();
  if (went && pre_copy_from > 0 && channel_->protocol() >= kFirstWithPreCopy &&
      homecoming_->prepare()) {
    pre_copy_from_ = pre_copy_from;
    bounds_.emplace(Clock::now(), kMostCopies * machine_memory());
    busy_ = true;
    return change_state(State::kPreCopyHome);
  }
  if (went) went = recall();
  if (!went && !done()) fail_move(went.error());
}

Status Deputy::tend_memory_wait() {
  const MemoryWait::Step step = memory_wait_.take_step();
  if (step != MemoryWait::Step::kNone && body_runs()) {
    // Also before it is continued, which a guest takes for an error if another stop has just ended.
    DROVER_CHECK(channel_->send(type(FrameType::kStop), {}));
    if (step == MemoryWait::Step::kContinue) DROVER_CHECK(continue_body());
  }
  std::string reason;
  if (const auto& shortage = room_.shortage(); shortage && postponed_)
    reason = "it has to come home for " + postponed_->words() + ", but " + shortage->message();
  else if (memory_wait_.is_paused())
    reason = where_ + " is short of memory, and no other node has taken the process";
  if (memory_wait_.set_reason(std::move(reason)))
    tell_user("waiting for memory: " + memory_wait_.reason());
  return {};
}

void Deputy::begin_homecoming() {
  const auto borrow = [this](const auto& use) { return borrow_thread(use); };
  const auto alive = [this] { static_cast<void>(say_alive()); };
  homecoming_.reset();
  homecoming_.emplace(Homecoming::Parts{process_.get(), &*server_, kept_ ? &*kept_ : nullptr,
                                        &*channel_, &room_, borrow, alive},
                      trace());
}

Status Deputy::prepare_homecoming() {
  if (prepared_ || hurried_ || (guest_prepares_ && bounds_->patience(Clock::now()).count() == 0)) {
    DROVER_CHECK(trace().step("deputy.home.pre-copied"));
    return recall();
  }
  if (pre_copy_from_ == 0) return {};
  busy_ = guest_prepares_ = true;  // it has to forget what it is told of, should this fail
  bounds_->begin_anew(Clock::now());
  DROVER_TRY(const bool offered, homecoming_->offer_held_pages());
  return offered ? send_prepare({std::exchange(pre_copy_from_, 0)}) : Status{};
}

Status Deputy::recall() {
  precedence_.emplace(0);
  DROVER_CHECK(server_->settle_writes());
  DROVER_CHECK(order_to_leave(FrameType::kRecall, {}));
  if (done()) return {};
  pages_dropped_ = false;
  bounds_.emplace(Clock::now(), machine_memory());
  change_state(State::kTakeImage);
  homecoming_->begin_pause();
  DROVER_CHECK(room_.claim());
  return trace().step("deputy.home.recalled");
}

Status Deputy::take_image_turn() {
  DROVER_TRY(std::optional<Frame> frame, receive_during_move());
  if (!frame) return !done() && cut_off() ? check_silence(kLease) : Status{};
  if (is_answer(*frame) && frame->type == type(FrameType::kFailed)) return failure_of(*frame);
  if (frame->type == type(FrameType::kImageEnd)) return finish_homecoming();
  if (frame->type == type(FrameType::kNeedHome)) return {};  // it is on its way already
  if (ImageReceiver::takes(*frame) && !is_of_pre_copy(*frame))
    return homecoming_->take(*std::move(frame));
  DROVER_CHECK(on_body_frame(*std::move(frame)));
  notices_end_event();
  return {};
}

Status Deputy::finish_homecoming() {
  if (pages_dropped_) return try_again("its control group was frozen during the move");
  DROVER_CHECK(homecoming_->load());
  remote_cpu_ns_ = std::max(remote_cpu_ns_, homecoming_->state().cpu.used.runtime);
  if (notices_end_event()) return {};
  DROVER_CHECK(homecoming_->finish([this] {
    figures_.freeze = Clock::now() - paused_at_;
    dismiss_guest();
  }));
  if (figures_.freeze.count() == 0) figures_.freeze = Clock::now() - paused_at_;
  figures_.transfer.bytes = std::max(figures_.transfer.bytes, homecoming_->bytes());
  commit_home([this] {
    static_cast<void>(trace().step("deputy.home.resumed"));  // nothing can fail any more
    report_move(where_, "home", {}, why_home_);
    dismiss_guest();
  });
  return {};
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

// ---------------------------------------------------------------------------- to another node

void Deputy::hop(const order::Hop& order, OwnedFd socket) {
  begin_move();
  hop_.emplace(order, job_);
  hop_->trace().note("ordered to move the process from {} to {}", where_, order.target());
  children_awaited_until_.reset();
  change_state(State::kPreCopyHop);
  busy_ = true;
  const Status begun = [&]() -> Status {
    const Precedence first(0);
    DROVER_TRY(SecureChannel target,
               open_channel(std::move(socket), order.key(), order.epoch(), order.protocol()));
    DROVER_CHECK(check_silence(kLease));
    DROVER_CHECK(hop_->open(std::move(target), channel_->protocol()));
    prepared_ = !hop_->can_prepare();
    return prepared_ ? Status{} : send_prepare({order.pre_copy_from(), hop_->for_source()});
  }();
  if (!begun) fail_move(begun.error());
}

// A hop takes no child of vfork(2) along: it is served on until there is none, but not for long.
Status Deputy::prepare_hop() {
  DROVER_TRY(const bool heard, hop_->hear_target());
  busy_ = busy_ || heard;
  if (!prepared_ && !hurried_ && Clock::now() < move_began_ + kLongestPreparation) return {};
  VforkChildren& children = server_->children();
  children.set_awaited(!children.empty());
  if (!children.empty()) {
    if (!children_awaited_until_) children_awaited_until_ = Clock::now() + kChildPatience;
    if (Clock::now() < *children_awaited_until_) return {};
    // A child of fork(2) that waits for room at home gets no further, and the recall undoes it.
    if (!postponed_ || !children.are_tentative())
      return try_again("it is waiting for a child of vfork to execute a program; try again");
  }
  DROVER_CHECK(hop_->trace().step("deputy.hop.prepared"));
  DROVER_CHECK(order_to_leave(FrameType::kHop, hop_->for_source().encode()));
  if (done()) return {};
  hop_->begin_pause();
  change_state(State::kAwaitHop);
  return hop_->trace().step("deputy.hop.ordered");
}

// The old place hears of us all the time: if the hop fails, the process goes on there.
Status Deputy::take_hop_turn() {
  const auto of_target = hop_->hear_target();
  busy_ = of_target && *of_target;
  // If the target has failed because the source sends nothing, the source has said so before.
  for (bool more = !hop_->has_lost_source(); more; more = more && !of_target) {
    std::optional<Error> refused;
    const auto of_source = serve_source(refused);
    if (done()) return {};
    if (refused) return *refused;
    if (!of_source) hop_->lose_source(of_source.error(), answer_due_);
    more = of_source && *of_source;
    busy_ = busy_ || more;
  }
  if (!of_target) return of_target.error();
  DROVER_TRY(const bool ready, hop_->is_ready(answer_due_));
  return ready ? commit_hop() : Status{};
}

/// Takes a frame of the guest that was told to leave, if one is there: whether one was. An error
/// means that the guest is lost; `refused` is why it does not leave.
Result<bool> Deputy::serve_source(std::optional<Error>& refused) {
  DROVER_TRY(std::optional<Frame> frame, receive_from_guest());
  if (frame && is_answer(*frame)) {
    heard_ = Clock::now();
    if (frame->type == type(FrameType::kFailed)) refused = failure_of(*frame);
    if (frame->type == type(FrameType::kImageSent)) {
      DROVER_TRY(const auto sent, decode_record<ImageSent>(frame->payload, "image sent"));
      figures_.transfer.bytes = sent.bytes;
    }
  } else if (frame && frame->type != type(FrameType::kNeedHome)) {
    DROVER_CHECK(on_body_frame(std::move(*frame)));
  }
  DROVER_CHECK(server_->look());
  if (notices_end_event()) return true;
  DROVER_CHECK(check_silence(kLease));
  DROVER_CHECK(beat());
  return frame.has_value();
}

Status Deputy::commit_hop() {
  DROVER_CHECK(server_->check_writes_arrived());
  DROVER_CHECK(server_->check_caught_up());
  DROVER_CHECK(hop_->trace().step("deputy.hop.ready"));
  const CommitOrder order{CommitOrder::Move::kHop, commit(), server_->stop_begun()};
  DROVER_CHECK(commit_body(*hop_->target(), order, hop_->trace(),
                           [this] { static_cast<void>(say_alive()); }));
  figures_.freeze = Clock::now() - paused_at_;
  const std::string from = std::exchange(where_, hop_->order().target());
  epoch_ = hop_->order().epoch();
  dismiss_guest();
  channel_.emplace(*std::move(hop_->target()));
  hop_.reset();
  // Of the guest that was left; the new one has not been asked.
  answer_due_ = told_to_leave_ = body_over_ = false;
  unprepares_due_ = 0;
  postponed_.reset();
  memory_wait_ = {};
  server_->children().set_awaited(false);
  put_aside_.clear();
  heard_ = Clock::now();
  serve_again();
  Status attached = server_->attach(*channel_);
  report_move(from, where_, {}, MoveReason::asked());
  if (!attached) return attached;
  if (process_->view) DROVER_CHECK(process_->view->resume(*channel_));
  DROVER_CHECK(prepare_channel());
  return server_->end_recall();
}

}  // namespace drover
