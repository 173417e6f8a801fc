// `loadd --simulate N`: how old news gets in a cluster of N nodes, what gossip costs, and when a
// death is noticed.
#pragma once

#include <chrono>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "common/result.h"
#include "loadd/gossip/gossip.h"

namespace drover {

struct SimulationSettings {
  std::size_t nodes = 1000;
  std::uint64_t seed = 1;
  double seconds = 120;      ///< of simulated time
  double loss = 0;           ///< share of the messages
  double latency_ms = 1;     ///< least; messages take up to three times as long
  double pauses = 0;         ///< share of the nodes that are paused together, every 20 seconds
  double pause_seconds = 5;  ///< for so long
  double churn = 0;      ///< share of the nodes that die in a minute, to return 30 seconds later
  double deaths = 0;     ///< nodes that die for good, one after the other
  double partition = 0;  ///< seconds for which half of the nodes do not reach the others
  GossipSettings gossip{};
};

/// Reads "loss=0.01" and the like, the names being those above; `window`, `fanout`,
/// `period_ms`, `patience_ms` and `burial_ms` are the gossip's.
Status change_setting(SimulationSettings& settings, const std::string& word);

/// What is measured, as in docs/internals/gossip.md.
Result<nlohmann::json> simulate_gossip(const SimulationSettings& settings);

/// The mean age in seconds that is to be expected of a vector after `seconds` in a cluster of so
/// many nodes (docs/internals/gossip.md, "How old news gets").
double expected_age(std::size_t nodes, const GossipSettings& settings, double seconds);

}  // namespace drover
