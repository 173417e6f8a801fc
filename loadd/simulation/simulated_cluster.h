// What a simulation is given: machines, their network, and what Drover's mechanisms cost on them.
#pragma once

#include <optional>
#include <vector>

namespace drover {

struct SimulatedNode {
  double cpus = 1;
  double speed = 1;
  std::optional<double> memory{};  ///< bytes; nothing: it never fills
  double owner = 0;                ///< threads of its own work beside jobs
  double owner_memory = 0;         ///< bytes
};

/// Times are CPU seconds, unless they say otherwise.
struct MechanismCosts {
  double speed = 1;    ///< of the machine on which these and the traces were measured
  double daemons = 0;  ///< for each second
  double move_fixed = 0, move_per_byte = 0;  ///< at each end
  double check_per_byte = 0;                 ///< of the mapped files, at each move from home
  double files_per_byte = 0;                 ///< to hash and copy them, once on each node
  double call_at_home = 0, call_on_node = 0, stream_per_byte = 0;
  double protection = 0;                      ///< at home, for each second of a moved process
  double task_at_home = 0, task_on_node = 0;  ///< for each second of a task
  double share_sent = 1;     ///< of memory: neither zeros, nor a file, nor compressed away
  double share_written = 0;  ///< of memory: it is sent again while the process stands still
  double pause = 0;          ///< seconds for which it stands still beside that
};

/// Those of the lab of docs/measurements.md, from the reports of runs in it.
inline constexpr MechanismCosts kCostsInLab{.speed = 0.5,
                                            .daemons = 0.015,
                                            .move_fixed = 0.08,
                                            .move_per_byte = 9e-9,
                                            .check_per_byte = 1e-9,
                                            .files_per_byte = 12e-9,
                                            .call_at_home = 0.4e-3,
                                            .call_on_node = 0.2e-3,
                                            .stream_per_byte = 8e-9,
                                            .protection = 0.02,
                                            .task_at_home = 0.04,
                                            .task_on_node = 0.1,
                                            .share_sent = 0.6};
/// A move costs only the link's time and a pause, so that what is measured is the placement.
inline constexpr MechanismCosts kCostsOfLinkAlone{.share_written = 0.05, .pause = 0.1};

/// The nodes run the real gossip protocol, with these disturbances from the 25th second on.
struct SimulatedGossip {
  double loss = 0;       ///< share of its messages
  double pauses = 0;     ///< share of the nodes that stand still for 5 s, every 20 s
  double partition = 0;  ///< seconds for which half of the nodes do not reach the others
};

struct SimulatedCluster {
  std::vector<SimulatedNode> nodes;
  double reported_cpus = 0;         ///< what each says instead, if this is not 0
  double bytes_per_second = 125e6;  ///< of each node's link
  double round_trip = 0.3e-3;       ///< seconds
  MechanismCosts costs = kCostsInLab;
  double step = 0.01;  ///< seconds; a tenth of a second is a multiple of it
  /// Without it, what a node says arrives exactly one period late.
  std::optional<SimulatedGossip> gossip{};
  bool refuses_moves = false;  ///< processes stay where they have started
};

}  // namespace drover
