#include "migrate/migrated/moves/eviction.h"

namespace drover {

void Eviction::refused_by_home(const Error& why) {
  asked_in_round_ = 0;
  refusals_ = why.message();
}

std::optional<std::string> Eviction::next_node(const Candidates& candidates) {
  const Candidates::value_type* best = nullptr;
  for (const auto& node : candidates)
    if (!asked_.contains(node.first) && (best == nullptr || node.second < best->second))
      best = &node;
  if (best == nullptr) asked_.clear();
  if (best == nullptr || asked_in_round_ == kNodesInRound) return std::nullopt;
  ++asked_in_round_;
  asked_.insert(best->first);
  return best->first;
}

void Eviction::refused_by_node(const Error& why) {
  if (asked_in_round_ == 1) refusals_ += ", and " + why.message();
}

}  // namespace drover
