// Why an open node would refuse this node's jobs all the same, for the tools. Placement does not go
// by this: a clock is only estimated here, and it learns of the rest by the refusals themselves.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "loadd/node_vector.h"

namespace drover {

class NodeObjections {
 public:
  /// migrated refuses a move beyond this (kMostClockSkew).
  static constexpr std::chrono::milliseconds kMostSkew{500};
  /// The age of a vector is an estimate, so a difference is believed only of several in a row.
  static constexpr int kLeastVectors = 3;
  /// Late vectors look like those of a clock that is behind. So one that was right is believed to
  /// stay so for some time.
  static constexpr std::chrono::seconds kTrustedFor{30};

  /// `now_ms`: this node's wall clock.
  void take_clocks(const std::vector<KnownNode>& nodes, std::int64_t now_ms);
  /// Empty if it has none. `zone` is this node's; `memory_reserve` as in PlacementSettings.
  std::string of(const KnownNode& node, const std::string& zone, double memory_reserve) const;

 private:
  struct Skew {
    std::uint64_t sequence = 0;
    std::int64_t ahead_ms = 0;          ///< 0 unless it is believed
    int differing = 0;                  ///< vectors in a row
    std::int64_t trusted_until_ms = 0;  ///< by its own clock
  };

  std::map<std::string, Skew> skews_;
};

}  // namespace drover
