// The model of the links to other nodes, and of what moves and calls cost home's CPU. Moves, calls
// and tasks are all priced by it.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>

#include "common/local/local.pb.h"
#include "loadd/placement/cost.h"
#include "loadd/placement/settings.h"

namespace drover {

class MeasuredCosts {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// A measurement that has kept everything at home is never renewed, so it is forgotten.
  static constexpr std::chrono::minutes kRemembered{5};

  void take_links(TimePoint now, const LinkSamples& samples);
  /// A job has gone from home to another node.
  void left_home(TimePoint now, const local::Migrated& move);
  /// Takes what the jobs that are away tell of their calls, and forgets what is old.
  void take_calls(TimePoint now, const local::JobList& list);
  /// Until a move has been measured, a slow CPU is expected to need longer for one.
  void set_home_speed(double speed) { home_speed_ = speed; }

  /// What an administrator has set, or nobody has measured, is taken from `settings`.
  Tariff of(const std::string& node, const PlacementSettings& settings) const;

 private:
  template <class T>
  struct Measured {
    T value;
    TimePoint when;
  };
  struct Link {
    std::optional<Measured<double>> limit;  ///< bytes a second that it carried when it was full
    double round_trip = 0;
    bool is_full = false;
  };
  /// The counters of a job that is away.
  struct Served {
    std::uint64_t moves = 0;
    std::uint64_t calls = 0;
    std::uint64_t cpu_ns = 0;
    TimePoint when;
  };

  MoveTime move_cpu() const;

  std::unordered_map<std::string, Link> links_;
  std::optional<Measured<double>> own_limit_;  ///< likewise, of home's end of all links
  double most_carried_ = 0;                    ///< bytes a second, by all links together
  std::optional<Measured<MoveTime>> move_cpu_;
  std::optional<Measured<double>> call_cpu_;  ///< seconds
  std::unordered_map<pid_t, Served> served_;
  double home_speed_ = 1;
};

}  // namespace drover
