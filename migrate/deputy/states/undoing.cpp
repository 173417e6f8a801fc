// After a move that has failed. Whether its guest is lost shows when its answer is waited for.
#include "migrate/deputy/states/deputy.h"
#include "migrate/image/image_receiver.h"

namespace drover {
namespace {

/// For the answer of a guest that may still be dialling, or sending to, the target of a hop.
constexpr std::chrono::milliseconds kHopAnswerGrace{60'000};

class Undoing final : public DeputyState {
 public:
  Undoing(Deputy& deputy, DeputyMove move, Status hollow)
      : DeputyState(deputy, Kind::kAwaitAnswer, std::move(move)), hollow_(std::move(hollow)) {
    if (move_->bounds)
      move_->bounds->begin_anew(now(), link_.lease());
    else
      move_->bounds.emplace(now(), machine_memory(), std::max(kHopAnswerGrace, link_.lease()));
  }

  Turn take_turn() override {
    if (link_.is_body_over() && deputy_.can_recover())
      return process_gone("it killed the remote process");
    if (link_.answer_due()) return await_answer();
    DROVER_CHECK(hollow_);
    DROVER_CHECK(deputy_.process()->resume_view());
    DROVER_CHECK(link_.order_to_stay());
    return then(serve_body(deputy_),
                [&server = deputy_.server()] { return stay_unless_failed(server.end_recall()); });
  }

  Wait next_wait() const override {
    Wait wait = DeputyState::next_wait();
    if (hollow_ && deputy_.recovery()) wait.target = deputy_.recovery()->target_fd();
    return wait;
  }

  NextState on_failure(const Error& why) override {
    return hollow_ ? lose_body(deputy_, why) : give_up_body(deputy_, why);
  }

 private:
  // What it has sent of the image until then is of no use now.
  Turn await_answer() {
    DROVER_CHECK(deputy_.server().look());
    if (NextState end = end_by(deputy_, deputy_.server().take_event())) return end;
    DROVER_TRY(std::optional<Frame> frame, receive_during_move());
    if (!frame) return hollow_ ? tend_recovery(deputy_) : stay();
    if (link_.take_answer(*frame)) return stay();
    if (frame->type == type(FrameType::kNeedHome) || ImageReceiver::takes(*frame)) return stay();
    return stay_unless_failed(on_frame(*std::move(frame)));
  }

  Status hollow_;
};

}  // namespace

NextState undo_move(Deputy& deputy, DeputyMove& move, const Error& why, const Status& hollow) {
  deputy.reports().move_ended(move.report, why);
  log_error("job {}: {}", deputy.link().job(), why.message());
  if (!move.has_recalled()) return serve_body(deputy);
  return std::make_unique<Undoing>(deputy, std::move(move), hollow);
}

}  // namespace drover
