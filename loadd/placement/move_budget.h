// How many moves may be under way: by the size of the cluster, and by what the link of the node
// that they leave has been seen to carry. Moves that leave a node share its link evenly.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <string>
#include <unordered_set>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/settings.h"

namespace drover {

class MoveBudget {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// `settings` outlive this.
  explicit MoveBudget(const PlacementSettings& settings) : settings_(settings) {}

  /// Forgets the moves of other jobs than these.
  void update(const std::vector<KnownNode>& nodes, const std::unordered_set<pid_t>& jobs);

  bool is_full() const;
  /// Whether the link of `from` has room. A small move need not wait for large ones.
  bool admits(const std::string& from, double bytes) const;

  /// In the copy that a decision has.
  void plan(pid_t pid, const std::string& from, double bytes) { begin({}, pid, from, bytes); }
  void begin(TimePoint now, pid_t pid, const std::string& from, double bytes);
  void end(TimePoint now, pid_t pid, bool has_moved);

 private:
  struct Move {
    TimePoint began;
    std::string from;
    double bytes = 0;
    double beside = 0;  // of moves on the same link that have ended since
  };

  double bytes_per_second(const std::string& from) const;

  const PlacementSettings& settings_;
  double cpus_ = 0;  // of the cluster
  std::map<pid_t, Move> moves_;
  std::map<std::string, double> rates_;
};

}  // namespace drover
