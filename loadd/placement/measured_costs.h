// What moves and calls have cost lately: on the link to each node, and of home's CPU.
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

  /// A measurement that has kept everything at home is not renewed: so it is forgotten.
  static constexpr std::chrono::minutes kRemembered{5};

  /// A job has gone from home to another node. `at_once`: it was to stand still from the start,
  /// and has perhaps done so for a crowded home, or for the files that another move was bringing.
  void left_home(TimePoint now, const local::Migrated& move, const PlacementSettings& settings,
                 bool at_once = false);
  /// Takes what those of migrated's list that are away tell of their calls.
  void take_calls(TimePoint now, const local::JobList& list);

  /// Of jobs on that node, as of the last call of the two above. What an administrator has set, or
  /// nobody has measured, is that of `settings`.
  Tariff of(const std::string& node, const PlacementSettings& settings) const;
  /// Until a move has been measured, a slow CPU is expected to need longer for one.
  void set_home_speed(double speed);

 private:
  template <class T>
  struct Measured {
    T value;
    TimePoint when;
  };
  /// As in Tariff.
  struct Link {
    MoveTime transfer;
    double paused_share = 1;
  };
  /// Of a job's stay on a node.
  struct Served {
    std::uint64_t moves = 0;
    std::uint64_t calls = 0;
    std::uint64_t cpu_ns = 0;
    TimePoint when;
  };

  std::unordered_map<std::string, Measured<Link>> links_;
  std::unordered_map<std::string, Measured<double>> round_trips_;  ///< seconds
  std::optional<Measured<MoveTime>> move_cpu_;
  std::optional<Measured<double>> call_cpu_;  ///< seconds
  std::unordered_map<pid_t, Served> served_;
  double home_speed_ = 1;
};

}  // namespace drover
