// Where a process goes that has to leave its node and does not fit at home.
//
// This has to work without loadd, so nothing is known of the other nodes' memory. They are asked in
// turn, and each admits only what fits beside what it has promised (guests/admission.h).
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "common/result.h"

namespace drover {

class Eviction {
 public:
  /// The nodes that it may go to, each with the number of our jobs there or on their way.
  using Candidates = std::map<std::string, std::size_t>;
  /// Hundreds of processes may wait in a full cluster. The next round goes on with other nodes.
  static constexpr std::size_t kNodesInRound = 8;

  /// Home has refused it, which begins a round.
  void refused_by_home(const Error& why);
  /// Of those that have not been asked, the one with the fewest jobs; nothing ends the round.
  std::optional<std::string> next_node(const Candidates& candidates);
  void refused_by_node(const Error& why);
  /// What home and the first node of this round have said.
  const std::string& refusals() const { return refusals_; }

 private:
  std::set<std::string> asked_;
  std::size_t asked_in_round_ = 0;
  std::string refusals_;
};

}  // namespace drover
