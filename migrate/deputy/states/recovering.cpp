// A protected process whose body is lost: P is served on, and what it says waits for the next body.
#include "common/keepalive.h"
#include "common/log.h"
#include "migrate/deputy/states/deputy.h"

namespace drover {
namespace {

class Recovering final : public DeputyState {
 public:
  Recovering(Deputy& deputy, Error why)
      : DeputyState(deputy, Kind::kRecover), why_(std::move(why)) {}

  // After a move that has failed, P is to take signals again.
  Turn enter() override { return stay_unless_failed(deputy_.server().end_recall()); }

  Turn take_turn() override {
    deputy_.ready().work = false;
    DROVER_CHECK(wait_while_frozen(IfLost::kReturn));
    DROVER_CHECK(serve_last_frame());
    HomeServer& server = deputy_.server();
    DROVER_CHECK(server.look());
    const auto event = server.take_event();
    if (NextState end = end_by(deputy_, event)) return end;
    if (event) deputy_.memory_wait().postpone(MoveReason::forced(event->words));
    DROVER_CHECK(deputy_.process()->tend(deputy_.ready().faults));
    keep_alive();
    deputy_.reports().silence();
    deputy_.reports().stop(server.stopped());
    if (NextState next = tend_recovery(deputy_)) return next;
    return deputy_.can_recover() ? stay() : give_up_body(deputy_, why_);
  }

  Wait next_wait() const override {
    constexpr std::chrono::milliseconds kLookPeriod{100};
    return {
        .longest = kLookPeriod, .hears_guest = false, .target = deputy_.recovery()->target_fd()};
  }

  Turn take_order() override {
    refuse_order(
        try_again("its node " + link_.node() + " is lost; the process is being recovered"));
    return stay();
  }

  NextState on_failure(const Error& why) override { return give_up_body(deputy_, why); }

 private:
  bool has_body() const override { return false; }

  /// One of those that had arrived: the journal counts them as done.
  Status serve_last_frame() {
    if (!link_.has_deferred()) return {};
    deputy_.ready().work = true;
    DROVER_TRY(const std::optional<Frame> frame, link_.receive());
    if (!frame) return {};
    const auto kind = static_cast<FrameType>(frame->type);
    const bool counts = begins_bundle(frame->type) || kind == FrameType::kReturnCredit;
    return counts ? deputy_.process()->on_frame(*frame) : Status{};
  }

  Error why_;
};

}  // namespace

NextState recover_body(Deputy& deputy, const Error& why) {
  log_warn("job {}: {} is lost: {}", deputy.link().job(), deputy.link().node(), why.message());
  return std::make_unique<Recovering>(deputy, why);
}

NextState tend_recovery(Deputy& deputy) {
  if (deputy.recovery() == nullptr) return stay();
  if (deputy.protection()->tend_spool()) deputy.ready().work = true;
  if (!deputy.recovery()->tend()) return stay();
  return DeputyState::then(serve_body(deputy), [&deputy]() -> Turn {
    return stay_unless_failed(deputy.recovery()->finish());
  });
}

}  // namespace drover
