// What it costs to have a process on a node (docs/internals/placement.md, "The cost").
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "common/placement/link_load.h"
#include "common/reason.h"
#include "loadd/node_vector.h"
#include "loadd/placement/quantities.h"
#include "loadd/placement/settings.h"

namespace drover {

inline constexpr double kMegabyte = 1e6;
/// CPUs that are in use differ by no more than this factor, whatever a node says.
inline constexpr double kMostFaster = 4;
/// Home uses so much for each second of a deputy: its daemons and network stack work, too.
inline constexpr double kHomePerDeputy = 1.25;

/// Seconds, for a move that carries so many bytes.
struct MoveTime {
  double fixed = 0;
  double per_byte = 0;

  double of(double bytes) const { return fixed + per_byte * bytes; }
};

/// What it takes to have a job on a node that is not its home (measured_costs.h).
struct Tariff {
  MoveTime transfer;
  Seconds round_trip{};  ///< 0 if it is not known
  bool is_link_full = false;
  MoveTime move_cpu{0.03, 3e-9};  ///< of home
  Seconds call{};                 ///< that a job waits for one
  CpuSeconds call_cpu{0.1e-3};    ///< of home, for one
};

/// A node as placement sees it: loads as they will be when what is under way has arrived.
struct Place {
  std::string name;
  bool home = false;     ///< of the jobs that are placed
  double cpus = 1;       ///< that may be used
  double speed = 1;      ///< of one of them
  double slow_cpus = 0;  ///< of them, as in Load
  Share slow_worth{};
  Share guest_share{drover::guest_share(kDefaultGuestWeight)};
  CpuLevel level = CpuLevel::kV4;  ///< the highest if it is not known
  Share steal{};                   ///< share of the CPU time that the host takes from it
  double owner = 0;                ///< whole threads of its own work
  double guests = 0;               ///< whole threads of other nodes' jobs
  double light_load = 0;           ///< beyond those: too little to count as one more
  Cpus serving{};         ///< CPUs that home uses for what is away, and for jobs that mostly wait
  double neighbours = 0;  ///< threads for a CPU on the other virtual machines of its host
  double free_bytes = 0;
  double total_bytes = 0;
  Resources reserved;    ///< by jobs of any node
  Resources unused;      ///< of that; it is in neither the load nor `free_bytes`
  Why why_not;           ///< why no job goes there; empty if they may
  bool believed = true;  ///< the figures are fresh: jobs may be judged by them
  bool draining = false;
  bool home_keeps_jobs = false;  ///< why_not is about home, and so the same for all other nodes
  Tariff tariff;

  /// Threads that a job of ours shares the CPUs with on equal terms.
  double rivals() const { return home ? owner : guests; }
  /// Capacity in reference CPUs.
  double capacity() const {
    return whole_cpus(std::max(cpus - serving, cpus * guest_share)) * speed * (1 - steal);
  }
  /// What so many busy CPUs are worth: the kernel uses the slow ones last.
  double whole_cpus(double busy) const {
    return busy - std::max(0.0, busy - (cpus - slow_cpus)) * (1 - slow_worth);
  }
};

/// What a process asks of a node.
struct Demand {
  double threads = 1;         ///< that want a CPU
  PerCpuSecond calls{};       ///< round trips home
  double memory = 0;          ///< bytes
  Cpus served{};              ///< CPUs that home uses for it now
  PerCpuSecond file_calls{};  ///< that the node answers itself
  PerCpuSecond file_bytes{};  ///< that cross the link
  double link_use = 0;        ///< what it adds to the LinkLoad where it is now
  Resources reserved{};       ///< by its job, on any node that it goes to
};

/// What the process adds to the LinkLoad while it is there.
double link_use(const Place& place, const Demand& demand);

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

/// How many more threads could run there at full speed, beside what is reserved. It may be
/// negative.
double free_cpus(const Place& place, const PlacementSettings& settings);

/// So much that guests have to leave.
bool is_short_of_memory(double free_bytes, double total_bytes, const PlacementSettings& settings);

/// The marginal cost of a process on a node: the seconds that it needs and those that others lose
/// by it, for each CPU second of the reference machine that it works.
class CostModel {
 public:
  /// `places`, which stay where they are: the cost of one is relative to the greatest load of all,
  /// and to home's. `link`: the load of all that is away.
  CostModel(const PlacementSettings& settings, const std::vector<Place>& places,
            LinkLoad link = {});

  /// Of a process that is not on the node yet.
  double to_add(const Place& place, const Demand& demand) const;
  /// Of one that is.
  double to_keep(Place place, const Demand& demand) const;
  /// The part of `to_add` that is for its memory.
  double of_memory(const Place& place, const Demand& demand) const;
  /// The part that is for its calls: it waits for them, and others for the CPU that they take at
  /// home.
  double of_calls(const Place& place, const Demand& demand) const;
  /// The part of `of_calls` that is for the link.
  double of_link(const Place& place, const Demand& demand) const;

  /// A process is to go there, and uses the link from there.
  void reroute(const Demand& demand, const Place& to);

 private:
  double of_cpu(const Place& place, double rivals, double threads) const;
  double bent(double slowness) const;
  double memory_cost(const Place& place, double free_bytes) const;

  const PlacementSettings& settings_;
  const Place* home_ = nullptr;
  LinkLoad link_;
  double scale_ = 4;
};

}  // namespace drover
