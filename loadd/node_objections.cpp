#include "loadd/node_objections.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <utility>

namespace drover {

void NodeObjections::take_clocks(const std::vector<KnownNode>& nodes, std::int64_t now_ms) {
  constexpr std::int64_t kTrustedMs = std::chrono::milliseconds(kTrustedFor).count();
  std::map<std::string, Skew> skews;
  for (const KnownNode& node : nodes) {
    const NodeVector& said = node.vector;
    if (said.clock_ms == 0) continue;
    Skew& skew = skews[said.node] = skews_[said.node];
    if (std::exchange(skew.sequence, said.sequence) == said.sequence) continue;
    const std::int64_t ahead_ms = said.clock_ms + node.age.count() - now_ms;
    if (std::abs(ahead_ms) <= kMostSkew.count()) {
      skew = {said.sequence, 0, 0, said.clock_ms + kTrustedMs};
      continue;
    }
    // A clock that has been set back by more than that is not waited for.
    const std::int64_t left_ms = skew.trusted_until_ms - said.clock_ms;
    const bool is_trusted = ahead_ms < 0 && left_ms > 0 && left_ms <= kTrustedMs;
    skew.differing = std::min(skew.differing + 1, kLeastVectors);
    skew.ahead_ms = skew.differing == kLeastVectors && !is_trusted ? ahead_ms : 0;
  }
  skews_ = std::move(skews);
}

std::string NodeObjections::of(const KnownNode& node, const std::string& zone,
                               double memory_reserve) const {
  const NodeVector& said = node.vector;
  if (said.guest_zones != 0 && (said.guest_zones & zone_bits(zone)) != zone_bits(zone))
    return "does not accept guests from zone " + zone + " (guest-zones)";
  const auto skew = skews_.find(said.node);
  if (skew != skews_.end() && skew->second.ahead_ms != 0)
    return fmt::format("its clock is {:.1f} s {} this node's",
                       static_cast<double>(std::abs(skew->second.ahead_ms)) / 1000,
                       skew->second.ahead_ms > 0 ? "ahead of" : "behind");
  if (said.is_full) return fmt::format("already has {} guests (max-guests)", said.guests);
  if (static_cast<double>(said.load.free_bytes) <
      memory_reserve * static_cast<double>(said.load.total_bytes))
    return fmt::format("has too little memory: {} MB free", said.load.free_bytes / 1'000'000);
  return {};
}

}  // namespace drover
