// The states of a guest whose body has been committed: it is served, also while it is being moved,
// home or to another guest.
#include "common/log.h"
#include "migrate/guest/states/guest_state.h"

namespace drover {
namespace {

/// A move of the body, from home's first order until that says what has become of it.
class MoveAway {
 public:
  MoveAway(GuestParts& guest, PrepareOrder order, PageDigests held)
      : guest_(guest),
        departure_(guest.body->departure_parts([this] { return say_alive(); }), std::move(order),
                   std::move(held)) {
    // A channel that has failed does so again.
    if (Snapshots* const snapshots = guest.body->snapshots())
      static_cast<void>(snapshots->give_up());
  }

  Departure& departure() { return departure_; }

  /// Unless home has been told within `period`.
  Status tell_progress(std::chrono::milliseconds period = std::chrono::milliseconds(250)) {
    const auto now = std::chrono::steady_clock::now();
    if (now - told_at_ < period) return {};
    // Home learns the image's size from the first that has figures, which is not to wait.
    if (departure_.figures().bytes == 0 && period.count() > 0) return {};
    told_at_ = now;
    return guest_.home.send(FrameType::kProgress, encode_record(departure_.figures()));
  }

  /// For home.
  Bytes explain(const Error& why) {
    WireWriter words;
    words.text(departure_.explain(why).message());
    return words.take();
  }

  /// The body stays.
  void give_up() {
    const Status ended = guest_.body->is_over() ? Status{} : departure_.end_tracking();
    if (!ended) log_warn("job {}: {}", guest_.hosting.job, ended.error().message());
  }

 private:
  Status say_alive() {
    DROVER_CHECK(tell_progress());
    return departure_.hop() ? guest_.body->say_alive() : Status{};
  }

  GuestParts& guest_;
  Departure departure_;
  std::chrono::steady_clock::time_point told_at_;
};

/// What the three states do alike.
class ServingHome : public GuestState {
 public:
  using GuestState::GuestState;

  Turn take_turn() override {
    for (;;) {
      DROVER_CHECK(body_.end_bundle());
      DROVER_TRY(std::optional<Frame> frame, home_.receive());
      if (!frame) break;
      if (Turn turn = on_frame(*frame); !turn || *turn) return turn;
    }
    DROVER_CHECK(body_.look());
    DROVER_CHECK(beat());
    return home_.put_off().empty() ? wait() : Next();
  }

 protected:
  virtual Turn wait() { return stay_unless_failed(body_.tend_and_wait(home_.time_until_beat())); }

  virtual Turn on_frame(const Frame& frame) {
    switch (static_cast<FrameType>(frame.type)) {
      case FrameType::kHeartbeat:
        return Next();
      case FrameType::kImageRefused:
        return stay_unless_failed(resume());
      case FrameType::kContinue:
        DROVER_CHECK(body_.keep_lease());  // as for `resume`
        if (home_.must_move()) return Next();
        home_.note_running(true);
        return stay_unless_failed(body_.supervisor().on_frame(frame));
      case FrameType::kContent:
        DROVER_CHECK(body_.supervisor().on_frame(frame));
        return stay_unless_failed(beat());  // the next one may be here already, and so on for long
      case FrameType::kMayWrite:
        if (body_.snapshots() == nullptr) return malformed("unexpected permission to write");
        return stay_unless_failed(body_.snapshots()->on_permission_to_write(frame.payload));
      case FrameType::kDiscard:
        DROVER_CHECK(guest_.trace().step("guest.leave.discarded"));
        return std::make_unique<GuestState>(guest_, GuestPhase::kDiscarded);
      default:
        return stay_unless_failed(body_.supervisor().on_frame(frame));
    }
  }

  // Home's word may have waited for us, as the commit may.
  Status resume() {
    DROVER_CHECK(body_.keep_lease());
    return body_.run();
  }

  Result<SnapshotOrder> snapshot_order_in(const Frame& frame) {
    if (body_.snapshots() == nullptr)
      return malformed("request for a snapshot of a process that is not protected");
    return decode_record<SnapshotOrder>(frame.payload, "snapshot");
  }

  /// kRecall or kHop. `move`: null unless one has been prepared.
  Turn leave(const Frame& order, std::unique_ptr<MoveAway> move, PageDigests held = {});

  HostedBody& body_ = *guest_.body;

 private:
  Status beat() {
    DROVER_CHECK(body_.beat());
    if (phase() != GuestPhase::kLeaving) DROVER_CHECK(body_.end_pause_if_due());
    const bool reminds = home_.must_move() && phase() == GuestPhase::kServing;
    return reminds ? home_.home_wait()->remind_home() : Status{};
  }
};

class BodyStays final : public ServingHome {
 public:
  /// `was_refused`: its image.
  explicit BodyStays(GuestParts& guest, bool was_refused = false)
      : ServingHome(guest, GuestPhase::kServing), was_refused_(was_refused) {}

  Status enter() override { return was_refused_ ? resume() : Status{}; }

 private:
  Turn on_frame(const Frame& frame) override;

  Status note_held_pages(const Frame& frame) {
    // Of 64 GB. What home holds beyond that is sent back.
    constexpr std::size_t kMostHeldPages = 1 << 24;
    DROVER_TRY(const HeldPages held, HeldPages::decode(frame.payload));
    for (std::size_t i = 0; i < held.digests.size() && held_.size() < kMostHeldPages; ++i)
      held_[held.start.value() + i * kPageSize] = held.digests[i];
    return {};
  }

  bool was_refused_;
  PageDigests held_;  // by home, for the next move
};

class BodyMoves : public ServingHome {
 public:
  BodyMoves(GuestParts& guest, GuestPhase::Value phase, std::unique_ptr<MoveAway> move)
      : ServingHome(guest, phase), move_(std::move(move)) {}

 protected:
  Turn on_frame(const Frame& frame) override {
    switch (static_cast<FrameType>(frame.type)) {
      case FrameType::kTakeSnapshot:
        DROVER_CHECK(snapshot_order_in(frame));
        return stay_unless_failed(home_.send(FrameType::kSnapshotEnd));
      case FrameType::kHeldPages:
        return Next();
      case FrameType::kPrepare:
        return malformed("request to prepare a move while one is under way");
      case FrameType::kUnprepare:
        return give_up(FrameType::kUnprepare);
      case FrameType::kRecall:
      case FrameType::kHop:
        if (phase() == GuestPhase::kLeaving ||
            move_->departure().hop().has_value() != (frame.type == type(FrameType::kHop)))
          return malformed("request for another move than the one under way");
        return leave(frame, std::move(move_));
      default:
        return ServingHome::on_frame(frame);
    }
  }

  Turn give_up(FrameType answer, ByteView words = {}) {
    move_->give_up();
    DROVER_CHECK(home_.send(answer, words));
    return Next(std::make_unique<BodyStays>(guest_));
  }

  std::unique_ptr<MoveAway> move_;
};

/// Sends what it can of the image while the body runs.
class Preparing final : public BodyMoves {
 public:
  Preparing(GuestParts& guest, std::unique_ptr<MoveAway> move)
      : BodyMoves(guest, GuestPhase::kPreparing, std::move(move)) {}

 private:
  Turn wait() override {
    if (is_prepared_ || body_.is_over()) return BodyMoves::wait();
    const Result<Pace> pace = move_->departure().step();
    if (pace && *pace != Pace::kDone) {
      DROVER_CHECK(move_->tell_progress());
      return stay_unless_failed(
          body_.tend_and_wait(*pace == Pace::kBusy ? std::chrono::nanoseconds() : Pacer::kPause));
    }
    if (body_.is_over()) return Next();
    is_prepared_ = true;
    const Status prepared = pace ? trace().step("guest.leave.prepared") : Status(pace.error());
    if (prepared) return stay_unless_failed(home_.send(FrameType::kPrepared));
    const Bytes words = move_->explain(prepared.error());
    // A recall may be on its way: home is not to use what it has got.
    if (!move_->departure().hop()) DROVER_CHECK(home_.send(FrameType::kRound, Round().encode()));
    return give_up(FrameType::kPrepared, words);
  }

  bool is_prepared_ = false;  // home has been told
};

/// Answers once, kImageEnd, kImageSent or kFailed, and stays frozen until it hears what became of
/// its image.
class BodyLeaves final : public BodyMoves {
 public:
  /// `epoch`: of the next body.
  BodyLeaves(GuestParts& guest, std::unique_ptr<MoveAway> move, std::uint64_t epoch)
      : BodyMoves(guest, GuestPhase::kLeaving, std::move(move)), epoch_(epoch) {}

  MoveTrace trace() const override { return {guest_.hosting.job, epoch_}; }

  Status enter() override {
    const Status left = send_image();
    if (body_.supervisor().frozen()) home_.note_standstill();
    if (body_.is_over()) return {};
    if (!left) return home_.send(FrameType::kFailed, move_->explain(left.error()));
    const ImageSent sent{move_->departure().figures().bytes};
    if (move_->departure().hop())
      DROVER_CHECK(home_.send(FrameType::kImageSent, encode_record(sent)));
    return trace().step("guest.leave.image-sent");
  }

 private:
  Turn on_frame(const Frame& frame) override {
    if (frame.type != type(FrameType::kImageRefused)) return BodyMoves::on_frame(frame);
    if (move_->departure().frees_memory())
      return process_gone("its memory was freed for a move that has failed");
    move_->give_up();
    return Next(std::make_unique<BodyStays>(guest_, /*was_refused=*/true));
  }

  Status send_image() {
    Departure& departure = move_->departure();
    DROVER_CHECK(trace().step("guest.leave.asked"));
    // The image has the CPU time, but not the peak memory.
    if (!body_.is_over()) DROVER_CHECK(body_.supervisor().tell_cpu_used());
    DROVER_CHECK(body_.freeze());
    if (body_.is_over()) return {};
    DROVER_CHECK(trace().step("guest.leave.frozen"));
    DROVER_CHECK(departure.connect());
    if (departure.hop()) DROVER_CHECK(trace().step("guest.leave.connected"));
    DROVER_CHECK(departure.complete([this](ProcessState& state) {
      if (const HomeWait* const wait = home_.home_wait())
        wait->set_back(state, body_.supervisor().ran_until());
    }));
    DROVER_CHECK(move_->tell_progress({}));
    return departure.send_end();
  }

  std::uint64_t epoch_;
};

GuestState::Turn ServingHome::leave(const Frame& order, std::unique_ptr<MoveAway> move,
                                    PageDigests held) {
  std::optional<HopOrder> hop;
  if (order.type == type(FrameType::kHop)) {
    DROVER_TRY(hop, HopOrder::decode(order.payload));
  }
  guest_.debug.refresh();
  if (!move) move = std::make_unique<MoveAway>(guest_, PrepareOrder{0, hop}, std::move(held));
  if (!hop && !order.payload.empty()) move->departure().free_what_is_sent();
  return Next(
      std::make_unique<BodyLeaves>(guest_, std::move(move), hop ? hop->epoch : guest_.epoch));
}

GuestState::Turn BodyStays::on_frame(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kTakeSnapshot: {
      DROVER_TRY(const SnapshotOrder order, snapshot_order_in(frame));
      return stay_unless_failed(body_.snapshots()->begin(order));
    }
    case FrameType::kHeldPages:
      return stay_unless_failed(note_held_pages(frame));
    case FrameType::kPrepare: {
      DROVER_TRY(PrepareOrder order, PrepareOrder::decode(frame.payload));
      guest_.debug.refresh();
      return Next(std::make_unique<Preparing>(
          guest_, std::make_unique<MoveAway>(guest_, std::move(order), std::move(held_))));
    }
    case FrameType::kUnprepare:
      held_ = {};
      return stay_unless_failed(home_.send(FrameType::kUnprepare));
    case FrameType::kRecall:
    case FrameType::kHop:
      return leave(frame, nullptr, std::move(held_));
    default:
      return ServingHome::on_frame(frame);
  }
}

}  // namespace

GuestState::Next serve_home(GuestParts& guest) { return std::make_unique<BodyStays>(guest); }

}  // namespace drover
