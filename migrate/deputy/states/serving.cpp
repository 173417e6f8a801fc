#include "migrate/deputy/states/serving.h"

#include "common/process/tracing/taken_child_signal.h"

namespace drover {

NextState serve_body(Deputy& deputy) {
  return std::make_unique<Serving>(deputy, DeputyState::Kind::kServe);
}

Turn Serving::take_turn() {
  // Less than the longest wait of a deputy that has nothing to do, so that it looks after each.
  constexpr std::chrono::milliseconds kFreezeCheckPeriod = kHeartbeatPeriod / 2;
  if (now() - freeze_checked_ >= kFreezeCheckPeriod) {
    freeze_checked_ = now();
    DROVER_CHECK(wait_while_frozen(IfLost::kReturn));
  }
  if (Turn turn = serve_frames(); !turn || *turn) return turn;
  const bool took_signal = TakenChildSignal::take();
  DROVER_CHECK(deputy_.server().look(std::exchange(deputy_.ready().child, false) || took_signal));
  DROVER_CHECK(deputy_.server().files().look());
  if (NextState next = take_event()) return next;
  DROVER_CHECK(deputy_.process()->tend(deputy_.ready().faults));
  DROVER_CHECK(deputy_.beat());
  DROVER_CHECK(tend_memory_wait());
  if (NextState next = tend_protection()) return next;
  MemoryWait& wait = deputy_.memory_wait();
  const bool hops_instead = kind() == Kind::kPreCopyHop && deputy_.room().shortage();
  const bool is_due = wait.postponed() && !link_.silent() && deputy_.room().is_due();
  return is_due && !hops_instead ? on_need_home(wait.take_postponed()) : stay();
}

DeputyState::Wait Serving::next_wait() const {
  const bool has_order = !move_ && !deputy_.waiting_orders().empty();
  constexpr std::chrono::milliseconds kWhileWritesAreHeld{20};
  auto longest = has_order || deputy_.ready().work ? kNoWait : deputy_.process()->time_until_due();
  if (deputy_.protection() != nullptr && deputy_.protection()->holds_writes())
    longest = std::min(longest, kWhileWritesAreHeld);
  const int target = !move_ && deputy_.recovery() ? deputy_.recovery()->target_fd() : -1;
  return {.longest = longest, .serves = true, .has_order = has_order, .target = target};
}

Turn Serving::take_order() {
  if (move_) return DeputyState::take_order();
  DROVER_CHECK(wait_while_frozen(IfLost::kReturn));
  auto& waiting = deputy_.waiting_orders();
  auto next = waiting.empty() ? deputy_.receive_order() : std::move(waiting.front());
  if (!waiting.empty()) waiting.pop_front();
  if (!next) return stay();
  const order::DeputyOrder& order = next->what;
  if (order.has_recall() && order.recall().distrusted() && deputy_.process()->can_resume()) {
    const Error why = denied("it is no longer trusted");
    deputy_.reports().move_ended(MoveReport(link_), why);
    return resume_at_home(deputy_, why, /*listens=*/false);
  }
  if (order.has_recall())
    return come_home(deputy_, MoveReason::asked(), order.recall().pre_copy_from());
  if (order.has_hop() && next->fds.size() == 1)
    return begin_hop(deputy_, order.hop(), std::move(next->fds.front()));
  if (order.has_report())
    deputy_.reports().standing(/*body_lost=*/false);
  else if (!order.has_cancel() && !order.has_hurry())  // their move has ended meanwhile
    log_error("unknown or malformed command from migrated");
  return stay();
}

Turn Serving::serve_frames() {
  constexpr int kMostInATurn = 64;
  Deputy::Ready& ready = deputy_.ready();
  for (int i = 0; i < kMostInATurn; ++i) {
    ready.work = std::exchange(ready.frames, false) || link_.may_have_frame();
    if (!ready.work) break;
    DROVER_TRY(std::optional<Frame> frame, link_.receive());
    ready.work = frame.has_value();
    if (!frame) break;
    if (deputy_.recovery() != nullptr) deputy_.recovery()->end_if_heard();
    const bool is_bulk = frame->payload.size() >= kPagesAtOnce / 4 && is_of_pre_copy(*frame);
    const bool is_heartbeat = frame->type == type(FrameType::kHeartbeat);
    DROVER_CHECK(on_frame(*std::move(frame)));
    if (is_heartbeat) deputy_.reports().heard_heartbeat();
    if (NextState next = take_event()) return next;
    if (is_bulk) break;  // calls that have ended meanwhile do not wait for more
  }
  return stay();
}

NextState Serving::take_event() {
  const auto event = deputy_.server().take_event();
  if (!event || event->kind == HomeEvent::Kind::kEnded) return end_by(deputy_, event);
  return on_need_home(event->call == NeedHome::kInstruction ? MoveReason::instruction(event->words)
                                                            : MoveReason::forced(event->words));
}

Status Serving::tend_memory_wait() {
  MemoryWait& wait = deputy_.memory_wait();
  const MemoryWait::Step step = wait.take_step();
  if (step != MemoryWait::Step::kNone && body_runs()) {
    // Also before it is continued, which a guest takes for an error if another stop has just ended.
    DROVER_CHECK(link_.send(FrameType::kStop));
    if (step == MemoryWait::Step::kContinue) DROVER_CHECK(continue_body());
  }
  std::string why;
  if (const auto& shortage = deputy_.room().shortage(); shortage && wait.postponed())
    why = "it has to come home for " + wait.postponed()->words() + ", but " + shortage->message();
  else if (wait.is_paused())
    why = link_.node() + " is short of memory, and no other node has taken the process";
  if (wait.set_reason(std::move(why)))
    deputy_.reports().inform_user("waiting for memory: " + wait.reason());
  return {};
}

NextState Serving::tend_protection() {
  Protection* const protection = deputy_.protection();
  if (protection == nullptr) return stay();
  MemoryWait& wait = deputy_.memory_wait();
  if (!move_ && link_.node() == deputy_.home().name && deputy_.recovery()->take_turn_to_come_home())
    wait.postpone(MoveReason::forced("recovery"));
  const bool runs = !move_ && body_runs() && !wait.postponed() && !wait.is_paused() &&
                    !deputy_.server().is_halted() && link_.check_silence(2 * kHeartbeatPeriod);
  protection->tend(runs && link_.node() != deputy_.home().name, deputy_.room().size(),
                   deputy_.process()->remote_cpu());
  if (runs && protection->is_lacking()) wait.postpone(MoveReason::lack_of_protection());
  return move_ ? stay() : tend_recovery(deputy_);
}

Turn PreCopying::take_turn() {
  if (Turn turn = Serving::take_turn(); !turn || *turn) return turn;
  // One that is held for a silent guest is not to be lost for a move.
  const Status may_go_on = move_->wanted ? link_.check_silence() : move_->wanted;
  Turn turn = may_go_on ? prepare() : may_go_on.error();
  return turn ? *std::move(turn) : give_up(turn.error());
}

/// It is the serving that has failed, so the move is not all that is lost.
NextState PreCopying::on_failure(const Error& why) {
  return then(give_up(why), [why] { return why; });
}

void PreCopying::on_freeze() {
  move_->wanted = frozen_refusal();
  link_.give_up_pre_copy();
}

Turn pause_for_move(Deputy& deputy, DeputyMove& move, FrameType order, ByteView payload) {
  const bool comes_home = order == FrameType::kRecall;
  move.precedence.emplace(0);
  if (comes_home) DROVER_CHECK(deputy.server().writes().settle());
  DROVER_CHECK(deputy.server().begin_recall());
  if (NextState end = end_by(deputy, deputy.server().take_event())) return end;
  DROVER_CHECK(deputy.process()->pause_view());
  DROVER_CHECK(move.wanted);  // after a freeze just now the guest has forgotten its rounds
  if (comes_home) DROVER_CHECK(deputy.link().trace().step("deputy.home.call-settled"));
  move.paused_at = deputy.link().clock().now();
  return stay_unless_failed(deputy.link().order_to_leave(order, payload));
}

}  // namespace drover
