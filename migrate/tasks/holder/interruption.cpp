#include "migrate/tasks/holder/interruption.h"

#include <fmt/format.h>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "common/process/proc_stat.h"

namespace drover::tasks {

// File times may lag behind the precise clock by a tick (the kernel's
// filesystems/multigrain-ts.rst). A signal that this look finds has come after the previous one.
void Interruption::note_look() {
  if (process_.ending_signal() != 0) return;
  const std::int64_t now = now_ns(CLOCK_REALTIME_COARSE);
  earliest_ns_ = look_ns_ != 0 ? look_ns_ : now;
  look_ns_ = now;
}

void Interruption::note_forwarded() {
  if (forwarded_ || !process_.has_taken_ending_signal()) return;
  forwarded_ = Clock::now();
  forwarded_signals_ = process_.terminating_signals();
}

void Interruption::note_withheld(Clock::duration run_time) {
  has_cut_long_recipe_ = run_time >= kLongRecipe && process_.ending_signal() != 0;
}

bool Interruption::is_awaited(const wire::Outcome& ended) const {
  const auto stat = ProcStat::read(process_.process().pid());
  return may_have_saved(ended) && stat && std::cmp_equal((*stat)[ProcStat::kParent], parent_);
}

// A further signal that the task has missed has come after its end, and must not cost its reaction
// to the first.
MaybeDiscard Interruption::check(const wire::Outcome& ended) const {
  const bool has_missed = forwarded_ ? ended.signals() < forwarded_signals_
                                     : process_.ending_signal() != 0 ||
                                           ended.signals() != process_.terminating_signals();
  if (has_missed) return discard_for(wire::SIGNAL, "it was signaled as it ended");
  if (!forwarded_ || !ended.has_reaction() || is_awaited(ended)) return std::nullopt;
  const std::chrono::duration<double, std::nano> on_node(ended.reaction().elapsed_ns());
  if (Clock::now() - *forwarded_ - on_node <= kMostDelay) return std::nullopt;
  return discard_for(wire::SIGNAL, "it was interrupted, and its changes have come too late");
}

std::string Interruption::warning(const wire::Outcome& verdict, const std::string& command) const {
  if ((!forwarded_ && !has_cut_long_recipe_) || !may_have_saved(verdict)) return "";
  const int signal = process_.ending_signal();
  return fmt::format("drover: {} ({}): ended by signal {}; anything that it saved is lost: {}\n",
                     process_.process().pid(), plain_words(command), signal,
                     verdict.discard().why());
}

}  // namespace drover::tasks
