#include "migrate/deputy/departure/commit.h"

#include <chrono>

#include "common/log.h"
#include "common/net/tls_socket.h"
#include "migrate/deputy/body_end.h"
#include "migrate/lease.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;

/// The target of a hop has sent heartbeats while it took the image, and some may be unread.
Result<Frame> await_commit_answer(SecureChannel& channel, CommitOrder::Move move,
                                  Clock::time_point committed_at) {
  if (move == CommitOrder::Move::kOutbound) return channel.receive_within(kRunPatience);
  for (;;) {
    DROVER_TRY(Frame answer, channel.receive_within(time_left(committed_at + kRunPatience)));
    if (answer.type != type(FrameType::kHeartbeat)) return answer;
  }
}

}  // namespace

Status commit_body(SecureChannel& channel, const CommitOrder& order, const MoveTrace& trace,
                   const std::function<void()>& meanwhile, const std::function<Status()>& confirm) {
  const bool hops = order.move == CommitOrder::Move::kHop;
  bool is_over = false;
  const auto committed_at = Clock::now();
  Status committed = [&]() -> Status {
    if (order.stopped) DROVER_CHECK(channel.send(type(FrameType::kStop), {}));
    DROVER_CHECK(channel.send(type(FrameType::kCommit), encode_record(order.lease)));
    DROVER_CHECK(hops ? trace.step("deputy.hop.commit-sent")
                      : trace.step("deputy.outbound.commit-sent"));
    DROVER_TRY(const Frame answer, await_commit_answer(channel, order.move, committed_at));
    is_over = answer.type == type(FrameType::kFailed);
    if (is_over) return failure_of(answer);
    if (answer.type != type(FrameType::kRunning))
      return malformed("unexpected reply from the guest supervisor");
    DROVER_CHECK(hops ? trace.step("deputy.hop.running") : trace.step("deputy.outbound.running"));
    return confirm ? confirm() : Status{};
  }();
  if (committed) {
    // The body has its lease from our first word on: without this one, a cut just now would cost
    // it.
    static_cast<void>(channel.send(type(FrameType::kHeartbeat), {}));
  } else if (!is_over) {
    // It may run there all the same: only when it has ended may it go on where it was.
    log_warn("job {}: commit failed; waiting for the remote process to exit", trace.job());
    end_body(channel, committed_at, meanwhile);
  }
  return committed;
}

}  // namespace drover
