// Whether one process stays or moves, and why. Each round, each placement at an exec and each
// explanation asks decide_place(), so what a user is told is what the scheduler does. Its rules are
// tried in the order of Reason, and decision_text.h puts the result into words.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "common/reason.h"
#include "loadd/placement/chooser.h"

namespace drover {

/// A process, and all that is known of its situation.
struct MovableJob {
  const JobFigures* job;
  Place* place;  ///< where it is; null if nothing is known of that node
  Demand demand;
  Needs needs;
  std::string ordered_to{};       ///< the target of a move that has been ordered, and has not ended
  bool placed_by_user = false;    ///< just now: it is not to be moved for what it would gain
  bool is_unheard = false;        ///< the same, since its node has not told of it yet
  bool is_starting = false;       ///< its program has just begun, and `place` does not count it
  bool frees_memory = false;      ///< its node is short of it, and it is to leave
  bool follows_siblings = false;  ///< as in Chooser::Step, like the next
  Seconds misplaced{};
};

struct Decision {
  Reason reason;
  /// Null if the process stays.
  Place* target = nullptr;
  /// The best other place and both costs, if they were compared.
  std::optional<Chooser::Step> step{};
  /// Another place is cheaper, and only the cost of the move can speak against it.
  bool is_misplaced = false;
};

/// Gives the best other place for the process; nothing if none can take it. It is called at most
/// once, since it compares all nodes.
using PlaceSearch = std::function<std::optional<Chooser::Choice>()>;

/// Changes nothing.
Decision decide_place(const MovableJob& job, Chooser& chooser, const PlacementSettings& settings,
                      const PlaceSearch& search);

/// The first of the rules: nothing if the process may be moved at all.
std::optional<Reason> why_not_placed(const MovableJob& job);
/// Whether the owner's work leaves too little for the guests of that node.
bool owner_is_back(const Place& place);
/// Seconds for which that move needs the link.
Seconds link_seconds(const JobFigures& job, const Place& from, const Place& to);
/// Seconds for which it would keep the others that leave `from` waiting: for the link, or for
/// home's CPUs.
Seconds busy_seconds(const JobFigures& job, const Place& from, const Place& to);
/// CPU seconds for which the process has to run on until that step has paid.
CpuSeconds break_even(const JobFigures& job, const Chooser::Step& step,
                      const PlacementSettings& settings);
/// The part of a CPU that one more thread would get there.
double pace_of_next(const Place& place);

}  // namespace drover
