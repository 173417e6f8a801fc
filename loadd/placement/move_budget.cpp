#include "loadd/placement/move_budget.h"

#include <algorithm>

namespace drover {
namespace {

/// A move is not begun if the others on its link would delay it by more.
constexpr double kLinkSeconds = 4;
/// Each move has a connection to migrated, which allows one user twice as many.
constexpr double kCpusPerMove = 2, kMostMovesAtOnce = 128;

}  // namespace

void MoveBudget::update(const std::vector<KnownNode>& nodes,
                        const std::unordered_set<pid_t>& jobs) {
  std::erase_if(moves_, [&](const auto& move) { return !jobs.contains(move.first); });
  cpus_ = 0;
  for (const KnownNode& node : nodes)
    if (node.health == NodeHealth::kAlive) cpus_ += node.vector.load.cpus;
}

bool MoveBudget::is_full() const {
  const double by_size =
      settings_.moves_at_once_is_set ? 0 : std::min(kMostMovesAtOnce, cpus_ / kCpusPerMove);
  return static_cast<double>(moves_.size()) >= std::max(settings_.moves_at_once, by_size);
}

// One other does not count, or the link would be idle from a move's end to the next decision. For
// the same reason one decision gets only a part: moves that begin together end together.
bool MoveBudget::admits(const std::string& from, double seconds) const {
  constexpr double kPartOfDecision = 0.4;
  double sum = 0, planned = 0, largest = 0;
  for (const auto& [pid, move] : moves_) {
    const double meanwhile = move.from == from ? std::min(move.seconds, seconds) : 0;
    sum += meanwhile;
    if (move.is_planned) planned += meanwhile;
    largest = std::max(largest, meanwhile);
  }
  return sum - largest <= kLinkSeconds && planned - largest <= kPartOfDecision * kLinkSeconds;
}

}  // namespace drover
