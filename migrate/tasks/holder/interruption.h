// What becomes of a task after a signal that would end its program at its start.
//
// The program is never started again. Either the task is committed, or its process ends by the
// signal before its first instruction: a slow start explains both. A commit comes later than the
// same changes would at home, and whoever sent the signal may have gone on meanwhile. So unless its
// parent waits for what a handler has saved, a task must be committed promptly, and may overwrite
// nothing that is newer than the signal.
#pragma once

#include <chrono>

#include "migrate/tasks/holder/stand_in.h"

namespace drover::tasks {

class Interruption {
 public:
  /// By how much the link and the node may delay the commit of a task for which nobody waits.
  static constexpr std::chrono::seconds kMostDelay{2};
  /// A recipe that has run for less has little to save. Most are compilers, and a Ctrl-C would
  /// print a warning for each.
  static constexpr std::chrono::seconds kLongRecipe{3};

  /// `process` outlives it.
  Interruption(const StandIn& process, pid_t parent) : process_(process), parent_(parent) {}

  /// Call it before each search for signals.
  void note_look();
  /// The signals that were found have been sent towards the node.
  void note_forwarded();
  /// The signals are not forwarded, because the task is a recipe, which has run for so long.
  void note_withheld(std::chrono::steady_clock::duration run_time);

  /// Whether a task that has ended so may take its time, and overwrite what it likes.
  bool is_awaited(const wire::Outcome& ended) const;
  /// Of a task that has ended so: a discard if it has missed the signal, or its news is too late.
  MaybeDiscard check(const wire::Outcome& ended) const;
  /// The signal has come after this time, by the clock of file times.
  std::int64_t earliest_ns() const { return earliest_ns_; }
  /// The line for the user, if that discard may lose what a handler has saved; else empty.
  std::string warning(const wire::Outcome& verdict, const std::string& command) const;

 private:
  using Clock = std::chrono::steady_clock;

  const StandIn& process_;
  pid_t parent_;
  std::int64_t earliest_ns_ = 0, look_ns_ = 0;
  std::optional<Clock::time_point> forwarded_;
  bool has_cut_long_recipe_ = false;
  std::uint32_t forwarded_signals_ = 0;  // up to that one, counted as in Outcome::signals
};

}  // namespace drover::tasks
