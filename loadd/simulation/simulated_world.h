// Simulated machines with their links, on which traced processes compute, move and run as tasks.
// It knows what the mechanisms cost, and nothing of placement.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "loadd/node_vector.h"
#include "loadd/simulation/replayed_job.h"
#include "loadd/simulation/simulated_cluster.h"

namespace drover {

class SimulatedWorld {
 public:
  /// What is left to do of a move. Once both ends have its files, its three parts go on side by
  /// side. The pause comes last.
  struct Move {
    std::size_t target = 0;
    bool stands_still = false;
    double at_home = 0, on_node = 0;  ///< CPU seconds
    double bytes = 0;
    double pause = 0;  ///< seconds
    bool has_files = false;
    local::Migrated figures{};

    bool is_done() const { return at_home + on_node + bytes + pause <= 0; }
  };
  struct Process {
    pid_t pid = 0;
    pid_t parent = 0;
    const TracedProcess* traced = nullptr;
    ReplayedJob* job = nullptr;
    std::size_t number = 0;  ///< in its trace
    std::string job_id{};
    std::size_t home = 0;
    std::size_t where = home;
    bool is_task = false;
    double starts_in = 0;  ///< seconds for which a task still waits for its node
    std::optional<Move> move{};
    std::optional<double> moved_at{};
    std::uint64_t moves = 0;
    double cpu_home = 0, cpu_away = 0, deputy = 0, calls = 0, link_bytes = 0;
    double waited = 0;    ///< seconds, for the link
    double pace = 0;      ///< CPUs in the last step
    double runnable = 1;  ///< the share of that step for which it wanted a CPU

    bool works() const;
    bool is_away() const { return where != home; }
    double used() const { return cpu_home + cpu_away; }
    /// These grow evenly at its start.
    double memory_bytes() const;
    double library_bytes() const;
  };

  explicit SimulatedWorld(SimulatedCluster cluster);

  static std::string name(std::size_t node) { return "n" + std::to_string(node + 1); }
  static std::size_t number(const std::string& name) { return std::stoul(name.substr(1)) - 1; }

  /// Its nodes may be changed between steps.
  SimulatedCluster& cluster() { return cluster_; }
  /// Those that exist, of the jobs of that node.
  std::list<Process>& processes_of(std::size_t home) { return nodes_[home].processes; }
  /// Nothing is carried between nodes of different sides, or to and from one that is paused.
  void disturb(std::size_t node, bool is_paused, int side);

  void begin_move(Process& process, std::size_t target, bool stands_still);
  void step();
  std::uint64_t steps() const { return steps_; }
  std::uint64_t steps_in(double seconds) const;
  double now() const { return static_cast<double>(steps_) * cluster_.step; }

  /// What the node's sensors would say of the time since the last call.
  NodeVector measure(std::size_t node);
  LinkSamples measure_links(std::size_t home);
  /// Bytes; negative if the node swaps.
  double free_memory(std::size_t node) const;
  std::size_t count_on(std::size_t node) const;

 private:
  /// What wants a CPU in this step, and the share of one that each gets.
  struct Threads {
    double count = 0;
    double share = 1;
    double hashers = 0;  // moves that have worked on files in the last step
    double seconds = 0;  // since the last measurement
  };
  /// A node's link carries all that its jobs do away, and the moves of others that leave it.
  struct Link {
    struct Use {
      double bytes = 0;
      double full_seconds = 0;
    };
    double wanted = 0;   // bytes a second, by those that need less than their part
    double eager = 0;    // those that could use more
    double senders = 0;  // both, in parts
    double share = 0;    // bytes a second for each
    double measured_for = 0;
    std::map<std::size_t, Use> to{};  // since the last measurement
  };
  struct Node {
    std::list<Process> processes;
    Threads own, guests;
    Link link;
    double serving = 0, next_serving = 0;   // CPUs, for its processes that are away
    double slowed = 1;                      // they are by a home that cannot serve all
    double memory = 0;                      // bytes in use
    std::uint32_t bodies = 0;               // of other nodes' jobs
    std::map<std::string, double> files{};  // by program: CPU seconds until it has them
    double measured_for = 0;
    bool is_paused = false;
    int side = 0;
  };

  void count_demand(const Process& process);
  void share_out(std::size_t number);
  Threads& threads_on(std::size_t node, const Process& process);
  Link& link_of_move(const Process& process, const Move& move);
  void carry(Process& process, Move& move);
  void compute(Process& process);
  void compute_away(Process& process);

  SimulatedCluster cluster_;
  std::vector<Node> nodes_;
  std::uint64_t steps_ = 0;
};

}  // namespace drover
