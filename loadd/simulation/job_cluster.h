// Nodes that run jobs, their links and the moves between them, all simulated: what the balancers of
// the nodes are held against.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <random>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "loadd/node_vector.h"
#include "loadd/placement/balancer.h"
#include "loadd/placement/job_watch.h"

namespace drover {

struct SimulatedNode {
  double cpus = 1;
  double speed = 1;
  double memory = 16e9;     ///< bytes
  double owner = 0;         ///< threads of its own work beside jobs
  double owner_memory = 0;  ///< bytes
  bool stay = false;
  bool block = false;
  bool draining = false;
};

struct SimulatedJob {
  std::size_t home = 0;
  double work = 60;      ///< CPU seconds of the reference machine
  double memory = 20e6;  ///< bytes
  double calls = 0;      ///< calls home for a CPU second
  double start = 0;      ///< seconds
  bool placed = false;   ///< mosrun -b: it starts on the best node
  bool grows = true;     ///< to its memory, in its first second of CPU time
};

/// What the simulated world is like.
struct World {
  double link = 125;           ///< megabytes a second that leave a node, shared by its moves
  double freeze = 0.1;         ///< seconds that a move stops a job, beside the last of its memory
  double call_cost = 0.15e-3;  ///< seconds that a call home takes
  bool moves = true;           ///< false: jobs stay where they have started
  double loss = 0;             ///< share of the messages of gossip
  double pauses = 0;           ///< share of the nodes that stand still for 5 s, every 20 s
  double partition = 0;        ///< seconds for which half of the nodes do not reach the others
  std::uint64_t seed = 1;
  bool one_program = false;  ///< all jobs are its runs; otherwise none tells anything of another
};

/// Goes in steps of a tenth of a second. CPUs are shared fairly among a node's own threads, and
/// guests share what these leave. Each node gossips, and runs a Balancer and a JobWatch for the
/// jobs whose home it is: the classes that loadd runs.
class JobCluster {
 public:
  struct Job : SimulatedJob {
    std::size_t where = 0;
    double done = 0;      ///< CPU seconds of the reference machine
    double cpu_home = 0;  ///< CPU seconds
    double cpu_away = 0;
    double ended = -1;       ///< seconds; negative: not yet
    double last_move = -1;   ///< seconds; negative: none
    std::size_t target = 0;  ///< while it is moved
    double to_carry = -1;    ///< bytes; negative: it is not moved
    double frozen = 0;       ///< seconds to go
    std::string reason;      ///< of its move
    bool started = false;

    bool runs() const { return started && ended < 0; }
    bool moving() const { return to_carry >= 0; }
    double memory_now() const;
  };
  struct Move {
    double when;  ///< seconds, when it was committed
    std::size_t job;
    std::size_t from;
    std::size_t to;
    std::string reason;
  };

  JobCluster(World world, PlacementSettings settings, std::vector<SimulatedNode> nodes);
  ~JobCluster();
  JobCluster(const JobCluster&) = delete;
  JobCluster& operator=(const JobCluster&) = delete;

  /// Its number.
  std::size_t add(const SimulatedJob& job);
  /// Until the last job has ended, or `until` seconds.
  void run(double until);

  double now() const { return static_cast<double>(steps_) * kStep; }
  std::vector<SimulatedNode>& nodes() { return nodes_; }
  const std::vector<Job>& jobs() const { return jobs_; }
  const std::vector<Move>& moves() const { return moves_; }
  /// When the last job ended.
  double makespan() const;
  std::size_t jobs_on(std::size_t node) const;
  /// Bytes; negative if the node swaps.
  double free_memory(std::size_t node) const { return nodes_[node].memory - loads_[node].memory; }

 private:
  static constexpr double kStep = 0.1;
  static constexpr std::size_t kStepsASecond = 10;

  struct Home;
  class Gossips;
  struct Load {
    std::deque<double> own;  ///< threads, over the last second
    std::deque<double> guests;
    double memory = 0;         ///< bytes in use
    std::uint32_t bodies = 0;  ///< of other nodes' jobs
  };

  static pid_t pid(std::size_t job) { return static_cast<pid_t>(job + 1); }

  void step();
  void disturb();
  void share_cpus();
  void start(std::size_t number_of_job);
  void send(std::size_t number_of_job, std::size_t target, std::string reason);
  void carry();
  bool reached(std::size_t node, std::size_t other) const;
  NodeVector measure(std::size_t node);
  void decide(std::size_t node);
  local::JobList list(const Home& home) const;
  std::chrono::steady_clock::time_point clock() const;

  World world_;
  std::vector<SimulatedNode> nodes_;
  std::vector<Load> loads_;
  std::vector<std::unique_ptr<Home>> homes_;
  std::vector<Job> jobs_;
  std::vector<Move> moves_;
  std::uint64_t steps_ = 0;
  std::size_t left_ = 0;  ///< jobs that have not ended
  std::mt19937_64 random_;
  std::unique_ptr<Gossips> gossips_;
};

}  // namespace drover
