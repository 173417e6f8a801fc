// How many moves may be under way: by the size of the cluster, and by the link of the node that
// they leave, or home's CPUs. Moves that leave a node share those evenly.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <unordered_set>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/settings.h"

namespace drover {

class MoveBudget {
 public:
  /// `settings` outlive this.
  explicit MoveBudget(const PlacementSettings& settings) : settings_(settings) {}

  /// Forgets the moves of other jobs than these.
  void update(const std::vector<KnownNode>& nodes, const std::unordered_set<pid_t>& jobs);

  bool is_full() const;
  /// Whether `from` has room for a move that needs it for so many seconds. A small move
  /// need not wait for large ones.
  bool admits(const std::string& from, double seconds) const;

  /// `is_planned`: it is one of the decision that is being made, on a copy of this.
  void begin(pid_t pid, const std::string& from, double seconds, bool is_planned = false) {
    moves_[pid] = {from, seconds, is_planned};
  }
  void end(pid_t pid) { moves_.erase(pid); }

 private:
  struct Move {
    std::string from;
    double seconds = 0;
    bool is_planned = false;
  };

  const PlacementSettings& settings_;
  double cpus_ = 0;  // of the cluster
  std::map<pid_t, Move> moves_;
};

}  // namespace drover
