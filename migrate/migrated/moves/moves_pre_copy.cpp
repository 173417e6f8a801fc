// What Moves does about moves that take their time while the process runs.
#include <utility>

#include "migrate/migrated/jobs/job_state.h"
#include "migrate/migrated/moves/moves.h"

namespace drover {

void Moves::cancel(const Job& job) {
  const auto found = moves_.find(job.id);
  if (found == moves_.end()) return;
  const MovePtr move = found->second;
  if (!move->ordered) return fail(move, refusal("the move was cancelled"));
  move->is_to_be_repeated = false;
  order::DeputyOrder order;
  order.mutable_cancel();
  steer(*move, order);
}

std::optional<local::MoveProgress> Moves::progress(const Job& job) const {
  const auto found = moves_.find(job.id);
  return found == moves_.end() ? std::nullopt : found->second->progress;
}

bool Moves::is_at_once(const Move& move) const {
  const auto unwanted = unwanted_places_.find(move.job->id);
  return move.timing.at_once ||
         (unwanted != unwanted_places_.end() && unwanted->second.node == move.job->where &&
          unwanted->second.why != UnwantedPlace::Why::kCalledHome);
}

std::uint64_t Moves::pre_copy_from(const Move& move) const {
  return move.without_pre_copy || is_at_once(move) ? 0 : context_.settings.pre_copy_from_bytes;
}

/// Its node is not to have it any more.
void Moves::hurry(const Job& job) {
  const auto found = moves_.find(job.id);
  if (found == moves_.end() || std::exchange(found->second->timing.at_once, true)) return;
  order::DeputyOrder order;
  order.mutable_hurry();
  steer(*found->second, order);
}

// An older deputy would take it for an order to move. One that has just ended takes none.
void Moves::steer(const Move& move, const order::DeputyOrder& order) {
  if (move.ordered && move.job->deputy && move.job->deputy->speaks.has(kFirstWithPreCopy))
    static_cast<void>(deputies_.give_order(move.job->id, order));
}

void Moves::repeat_without_pre_copy(const MovePtr& move) {
  move->without_pre_copy = true;
  move->is_to_be_repeated = move->prepared = move->ordered = false;
  move->progress.reset();
  move->outcome.reset();
  change_job_state(*move->job, JobState::kLeaving);
  connect(move);
}

}  // namespace drover
