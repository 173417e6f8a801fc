// What it costs to have a process on a node (docs/placement.md, "The cost").
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/settings.h"

namespace drover {

inline constexpr double kMegabyte = 1e6;

/// Seconds, for a move that carries so many bytes.
struct MoveTime {
  double fixed = 0;
  double per_byte = 0;

  double of(double bytes) const { return fixed + per_byte * bytes; }
};

/// What it takes to have a job on a node that is not its home (measured_costs.h).
struct Tariff {
  MoveTime transfer;
  /// Of the time that its bytes take: the job stands still for so much. 1 without pre-copy.
  double paused_share = 0.25;
  MoveTime move_cpu{0.03, 3e-9};  ///< of home
  double call = 0;                ///< seconds that a job waits for one
  double call_cpu = 0.1e-3;       ///< seconds of home's CPU for one
};

/// A node as placement sees it: loads as they will be when what is under way has arrived.
struct Place {
  std::string name;
  bool home = false;     ///< of the jobs that are placed
  double cpus = 1;       ///< that may be used
  double speed = 1;      ///< of one of them
  double slow_cpus = 0;  ///< of them, as in Load
  double slow_worth = 0;
  double guest_share = drover::guest_share(kDefaultGuestWeight);
  CpuLevel level = CpuLevel::kV4;  ///< the highest if it is not known
  double steal = 0;                ///< share of the CPU time that the host takes from it
  double owner = 0;                ///< threads of its own work
  double guests = 0;               ///< threads of other nodes' jobs
  double neighbours = 0;           ///< threads for a CPU on the other virtual machines of its host
  double free_bytes = 0;
  double total_bytes = 0;
  std::string why_not;   ///< why no job goes there; empty if they may
  bool believed = true;  ///< the figures are fresh: jobs may be judged by them
  bool draining = false;
  bool home_keeps_jobs = false;  ///< why_not is about home, and so the same for all other nodes
  bool shortcuts = false;        ///< it answers calls on files itself, and lets jobs spawn
  Tariff tariff;

  /// Threads that a job of ours shares the CPUs with on equal terms.
  double rivals() const { return home ? owner : guests; }
  /// Capacity in reference CPUs.
  double capacity() const { return whole_cpus(cpus) * speed * (1 - steal); }
  /// What so many busy CPUs are worth: the kernel uses the slow ones last.
  double whole_cpus(double busy) const {
    return busy - std::max(0.0, busy - (cpus - slow_cpus)) * (1 - slow_worth);
  }
};

/// What a process asks of a node.
struct Demand {
  double threads = 1;  ///< that want a CPU
  double calls = 0;    ///< round trips home for each CPU second
  double memory = 0;   ///< bytes
  double served =
      0;  ///< calls a second that home executes for it now: work that it would take along
  double file_calls = 0;  ///< for each CPU second; round trips, too, on a node without shortcuts
  double file_bytes = 0;  ///< that these read and write
  double misplaced_seconds = 0;  ///< for which another node has been cheaper for it
  static constexpr double kLeastMisplacedBytes = 256e6;  ///< of a process for which that is counted
};

/// The node with and without the process.
void add(Place& place, const Demand& demand);
void take_away(Place& place, const Demand& demand);

/// The part of the time for which a thread of a job of ours has a CPU there if `threads`, it among
/// them, share the node on equal terms.
double time_share(const Place& place, double threads);

/// Seconds that a thread of a job of ours needs there for a CPU second of the reference machine if
/// `threads`, it among them, share the node on equal terms.
double slowness(const Place& place, double threads);

/// The owner's work leaves guests less than half of a CPU each, or of all if they are few. What a
/// node's daemons do is no work. All but `cpus` are threads.
bool owner_needs(double cpus, double owner, double guests);

/// So much that guests have to leave.
bool is_short_of_memory(double free_bytes, double total_bytes, const PlacementSettings& settings);

/// The marginal cost of a process on a node: the seconds that it needs and those that others lose
/// by it, for each CPU second of the reference machine that it works.
class CostModel {
 public:
  /// `places`, which stay where they are: the cost of one is relative to the greatest load of all,
  /// and to home's.
  CostModel(const PlacementSettings& settings, const std::vector<Place>& places);

  /// Of a process that is not on the node yet.
  double to_add(const Place& place, const Demand& demand) const;
  /// Of one that is.
  double to_keep(Place place, const Demand& demand) const;
  /// The part of `to_add` that is for its memory.
  double of_memory(const Place& place, const Demand& demand) const;
  /// The part that is for its calls: it waits for them, and others for the CPU that they take at
  /// home.
  double of_calls(const Place& place, const Demand& demand) const;

 private:
  double of_cpu(const Place& place, double rivals, double threads) const;
  double bent(double slowness) const;
  double memory_cost(const Place& place, double free_bytes) const;

  const PlacementSettings& settings_;
  const Place* home_ = nullptr;
  double scale_ = 4;
};

}  // namespace drover
