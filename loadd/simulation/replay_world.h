// Simulated machines with their link, on which traced processes compute, move and run as tasks.
// It knows what the mechanisms cost, and nothing of placement.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "loadd/node_vector.h"
#include "loadd/simulation/replayed_job.h"

namespace drover {

struct ReplayCluster {
  std::vector<double> cpus;  ///< of each node; home comes first
  double reported_cpus = 0;  ///< what each says instead, if this is not 0
  double bytes_per_second = 125e6;
  double round_trip = 0.3e-3;
};

class ReplayWorld {
 public:
  /// Seconds of a step.
  static constexpr double kStep = 0.01;

  /// What is left to do of a move. Once both ends have its files, its three parts go on side by
  /// side.
  struct Move {
    std::size_t target = 0;
    bool stands_still = false;
    double at_home = 0, on_node = 0;  ///< CPU seconds
    double bytes = 0;
    bool has_files = false;
    local::Migrated figures{};
  };
  struct Process {
    pid_t pid = 0;
    pid_t parent = 0;
    const TracedProcess* traced = nullptr;
    ReplayedJob* job = nullptr;
    std::size_t number = 0;  ///< in its trace
    std::string job_id{};
    std::size_t where = 0;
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
    double used() const { return cpu_home + cpu_away; }
    /// These grow evenly at its start.
    double memory_bytes() const;
    double library_bytes() const;
  };

  explicit ReplayWorld(ReplayCluster cluster);

  static std::string name(std::size_t node) { return "n" + std::to_string(node + 1); }

  void begin_move(Process& process, std::size_t target, bool stands_still);
  /// Lets kStep pass. A move that is done has nothing left.
  void step(std::deque<Process>& processes);

  /// What the sensors would say of the time since the last call.
  std::vector<KnownNode> measure_nodes(const std::deque<Process>& processes);
  LinkSamples measure_links();

 private:
  struct Node {
    double threads = 0;         // that want a CPU in this step
    double share = 1;           // of a CPU, for each
    double thread_seconds = 0;  // since the last measurement, like the next two
    double bytes = 0;
    double full_seconds = 0;
    std::map<std::string, double> files{};  // by program: CPU seconds until it has them
    double hashers = 0;                     // moves that have worked on those in the last step
  };

  void share_out(const std::deque<Process>& processes);
  void carry(Process& process);
  void compute_away(Process& process);

  ReplayCluster cluster_;
  std::vector<Node> nodes_;
  double serving_ = 0, next_serving_ = 0;  // CPUs of home
  double slowed_ = 1;                      // by a home that cannot serve all
  double senders_ = 0, link_share_ = 0;
  double measured_for_ = 0;
  std::uint64_t measurements_ = 0;
};

}  // namespace drover
