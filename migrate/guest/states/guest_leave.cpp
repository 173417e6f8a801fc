// The guest's part in a move of its body, home or to another guest.
#include <utility>

#include "common/log.h"
#include "migrate/guest/states/guest.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kProgressPeriod{250};
/// Of 64 GB. What home holds beyond that is sent back.
constexpr std::size_t kMostHeldPages = 1 << 24;

}  // namespace

Status Guest::on_held_pages(const Frame& frame) {
  DROVER_TRY(const HeldPages held, HeldPages::decode(frame.payload));
  for (std::size_t i = 0; i < held.digests.size() && held_.size() < kMostHeldPages; ++i)
    held_[held.start.value() + i * kPageSize] = held.digests[i];
  return {};
}

Status Guest::prepare(const Frame& frame) {
  DROVER_TRY(PrepareOrder order, PrepareOrder::decode(frame.payload));
  if (departure_) return malformed("request to prepare a move while one is under way");
  debug_.refresh();
  phase_.change(GuestPhase::kPreparing, trace());
  begin_departure(std::move(order));
  is_prepared_ = false;
  return {};
}

void Guest::begin_departure(PrepareOrder order) {
  if (snapshots_)
    static_cast<void>(snapshots_->give_up());  // a channel that has failed does so again
  const auto alive = [this, hops = order.hop.has_value()]() -> Status {
    DROVER_CHECK(tell_progress(kProgressPeriod));
    return hops ? say_alive() : Status{};
  };
  departure_.emplace(Departure::Parts{&*body_, &hosted_, &*supervisor_, &*home_, &control_, alive},
                     std::move(order), std::exchange(held_, {}));
}

/// Gives the time until there is more to do.
Result<std::chrono::nanoseconds> Guest::tend_departure() {
  using Wait = std::chrono::nanoseconds;
  if (!phase_.is(GuestPhase::kPreparing) || is_prepared_ || body_is_over())
    return Wait(kHeartbeatPeriod);
  Result<Pace> pace = departure_->step();
  if (pace && *pace != Pace::kDone) {
    DROVER_CHECK(tell_progress(kProgressPeriod));
    return *pace == Pace::kBusy ? Wait() : Wait(Pacer::kPause);
  }
  if (body_is_over()) return Wait();
  is_prepared_ = true;
  const Status prepared = pace ? trace().step("guest.leave.prepared") : Status(pace.error());
  WireWriter words;
  if (!prepared) {
    words.text(departure_->explain(prepared.error()).message());
    // A recall may be on its way: home is not to use what it has got.
    if (!departure_->hop()) DROVER_CHECK(home_->send(type(FrameType::kRound), Round().encode()));
    end_departure();
  }
  DROVER_CHECK(home_->send(type(FrameType::kPrepared), words.data()));
  return Wait();
}

Status Guest::unprepare() {
  end_departure();
  return home_->send(type(FrameType::kUnprepare), {});
}

void Guest::end_departure() {
  if (departure_ && !body_is_over()) {
    if (const Status ended = departure_->end_tracking(); !ended)
      log_warn("job {}: {}", job_, ended.error().message());
  }
  departure_.reset();
  held_ = {};
  phase_.change(GuestPhase::kServing, trace());
}

// Whoever was told to leave answers once, kImageEnd, kImageSent or kFailed, and stays frozen
// until it hears what became of its image.
Status Guest::leave(std::optional<HopOrder> hop, bool frees_memory) {
  debug_.refresh();
  const MoveTrace move(job_, hop ? hop->epoch : epoch_);
  const bool hops = hop.has_value();
  if (departure_ && (phase_.is(GuestPhase::kLeaving) || departure_->hop().has_value() != hops))
    return malformed("request for another move than the one under way");
  phase_.change(GuestPhase::kLeaving, move);
  if (!departure_) begin_departure({0, std::move(hop)});
  if (frees_memory) departure_->free_what_is_sent();
  const Status left = send_image(move);
  if (supervisor_->frozen()) lease_.stands_still();
  if (body_is_over()) return {};
  if (!left) {
    WireWriter words;
    words.text(departure_->explain(left.error()).message());
    return home_->send(type(FrameType::kFailed), words.data());
  }
  if (hops) {
    const ImageSent sent{departure_->figures().bytes};
    DROVER_CHECK(home_->send(type(FrameType::kImageSent), encode_record(sent)));
  }
  return move.step("guest.leave.image-sent");
}

Status Guest::send_image(const MoveTrace& move) {
  DROVER_CHECK(move.step("guest.leave.asked"));
  // The image has the CPU time, but not the peak memory.
  if (home_->protocol() >= kFirstWithPeakMemory && !body_is_over())
    DROVER_CHECK(supervisor_->tell_cpu_used());
  DROVER_CHECK(freeze());
  if (body_is_over()) return {};
  DROVER_CHECK(move.step("guest.leave.frozen"));
  DROVER_CHECK(departure_->connect());
  if (departure_->hop()) DROVER_CHECK(move.step("guest.leave.connected"));
  DROVER_CHECK(departure_->complete([this](ProcessState& state) {
    if (home_wait_) home_wait_->set_back(state);
  }));
  DROVER_CHECK(tell_progress({}));
  return departure_->send_end();
}

/// Unless it has been told within `period`.
Status Guest::tell_progress(std::chrono::milliseconds period) {
  const auto now = std::chrono::steady_clock::now();
  if (home_->protocol() < kFirstWithPreCopy || now - progress_told_ < period) return {};
  // Home learns the image's size from the first that has figures, which is not to wait.
  if (departure_->figures().bytes == 0 && period.count() > 0) return {};
  progress_told_ = now;
  return home_->send(type(FrameType::kProgress), encode_record(departure_->figures()));
}

}  // namespace drover
