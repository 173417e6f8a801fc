#include "loadd/placement/move_budget.h"

#include <algorithm>

#include "loadd/placement/cost.h"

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
bool MoveBudget::admits(const std::string& from, double bytes) const {
  constexpr double kPartOfDecision = 0.4;
  double sum = 0, planned = 0, largest = 0;
  for (const auto& [pid, move] : moves_) {
    const double meanwhile = move.from == from ? std::min(move.bytes, bytes) : 0;
    sum += meanwhile;
    if (move.began == TimePoint()) planned += meanwhile;
    largest = std::max(largest, meanwhile);
  }
  const double most = kLinkSeconds * bytes_per_second(from);
  return sum - largest <= most && planned - largest <= kPartOfDecision * most;
}

void MoveBudget::begin(TimePoint now, pid_t pid, const std::string& from, double bytes) {
  moves_[pid] = {now, from, bytes};
}

// A brief move may have left the link idle, so it can only raise the estimate. Its pages may have
// been zeros, so not by much.
void MoveBudget::end(TimePoint now, pid_t pid, bool has_moved) {
  constexpr double kMostGrowth = 2;
  const auto ended = moves_.extract(pid);
  if (!ended || !has_moved) return;
  const Move& move = ended.mapped();
  for (auto& [other_pid, other] : moves_)
    if (other.from == move.from) other.beside += std::min(other.bytes, move.bytes);
  const double seconds = std::chrono::duration<double>(now - move.began).count();
  if (seconds <= 0) return;
  const double before = bytes_per_second(move.from), rate = (move.bytes + move.beside) / seconds;
  if (rate > before)
    rates_[move.from] = std::min(rate, kMostGrowth * before);
  else if (seconds > kLinkSeconds)
    rates_[move.from] = (before + rate) / 2;
}

double MoveBudget::bytes_per_second(const std::string& from) const {
  const auto rate = rates_.find(from);
  return rate == rates_.end() || settings_.bandwidth_is_set ? settings_.bandwidth * kMegabyte
                                                            : rate->second;
}

}  // namespace drover
