// Calls of the deputy's own in P, while the process is away.
#include "migrate/deputy/deputy.h"

namespace drover {

Status AwayProcess::drop_leftovers() {
  if (leftovers.empty()) return {};
  const HollowThread& leader = threads.front();
  DROVER_TRY(Injection injection, Injection::trapping(leader.thread(), leader.scratch()));
  DROVER_CHECK(leftovers.drop_all(injection, memory));
  return injection.end();
}

/// One that is in no call. If all are in calls, these are interrupted as for a move that comes to
/// nothing.
Status Deputy::borrow_thread(const std::function<Status(Injection&)>& use) {
  const auto lend = [&](HollowThread& thread) -> Status {
    DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
    DROVER_CHECK(use(injection));
    return injection.end();
  };
  if (told_to_leave_) return lend(process_->threads.front());
  busy_ = true;  // it may have come upon a signal
  if (const auto resting = server_->resting(); !resting.empty() && !server_->stop_begun()) {
    DROVER_CHECK(resting.front()->stop());
    if (resting.front()->state() == HollowThread::State::kStopped) return lend(*resting.front());
  }
  Status used = server_->begin_recall();
  HollowThread& leader = process_->threads.front();
  if (used && leader.state() != HollowThread::State::kStopped)
    used = process_gone("the process has exited");
  if (used) used = lend(leader);
  DROVER_CHECK(channel_->send(type(FrameType::kImageRefused), {}));
  DROVER_CHECK(server_->end_recall());
  return used;
}

/// A piece now and then while a thread of P rests; all, if none has for long. What cannot be
/// freed now is tried again.
void Deputy::drop_leftovers() {
  constexpr std::chrono::milliseconds kLongestWait{500};
  Leftovers& leftovers = process_->leftovers;
  const auto now = std::chrono::steady_clock::now();
  if (leftovers.empty() || silent() || now < drop_failed_at_ + kLongestWait) return;
  const bool rests = !server_->resting().empty() && !server_->stop_begun();
  if (leftovers.waited() < (rests ? Leftovers::kBetweenPieces : kLongestWait)) return;
  const Status dropped = borrow_thread([&](Injection& injection) {
    return rests ? leftovers.drop_next(injection, process_->memory)
                 : leftovers.drop_all(injection, process_->memory);
  });
  if (!dropped) drop_failed_at_ = now;
}

}  // namespace drover
