#include "loadd/simulation/jobs.h"

#include <algorithm>
#include <functional>
#include <numeric>
#include <random>

#include "loadd/simulation/simulation.h"

namespace drover {

namespace {

using nlohmann::json;

constexpr double kLongEnough = 1e5;  // seconds; no scenario takes as long

/// Jobs start when the nodes have heard of each other.
constexpr double kStart = 20;

json figure(const std::string& name, double value) { return {{"name", name}, {"value", value}}; }
json at_most(const std::string& name, double value, double bar) {
  return {{"name", name}, {"value", value}, {"at_most", bar}, {"holds", value <= bar}};
}
json at_least(const std::string& name, double value, double bar) {
  return {{"name", name}, {"value", value}, {"at_least", bar}, {"holds", value >= bar}};
}

std::vector<SimulatedNode> equal_nodes(std::size_t count) {
  return std::vector<SimulatedNode>(count, {.memory = 16e9});
}

SimulatedCluster cluster_of(std::vector<SimulatedNode> nodes, const SimulatedGossip& gossip = {}) {
  return {.nodes = std::move(nodes),
          .round_trip = 0.15e-3,
          .costs = kCostsOfLinkAlone,
          .step = 0.1,
          .gossip = gossip};
}

/// A job of one process.
struct SimpleJob {
  double work = kLongEnough;  ///< CPU seconds of the reference machine
  double memory = 20e6;       ///< bytes
  double calls = 0;           ///< round trips home for a CPU second
  double growing = 1;         ///< CPU seconds until it has its memory
};

/// `program` is a number: jobs with different ones tell nothing of each other.
std::shared_ptr<const Trace> trace_of(const SimpleJob& job, std::size_t program) {
  TracedProcess process;
  process.program = "job" + std::to_string(program);
  process.pieces = {{0, job.work}};
  process.memory_bytes = job.memory;
  process.round_trips = job.calls;
  process.growing_seconds = job.growing;
  return std::make_shared<const Trace>(Trace{{std::move(process)}});
}

/// The shortest time in which jobs of one thread can be done if all is known beforehand and moves
/// cost nothing: the k longest jobs cannot have more than the k fastest CPUs.
double offline_optimum(std::vector<double> works, const std::vector<SimulatedNode>& nodes) {
  std::vector<double> speeds;
  for (const SimulatedNode& node : nodes)
    speeds.insert(speeds.end(), static_cast<std::size_t>(node.cpus), node.speed);
  std::ranges::sort(speeds, std::greater{});
  std::ranges::sort(works, std::greater{});
  double longest = 0;
  double work = 0;
  double speed = 0;
  for (std::size_t k = 0; k < works.size(); ++k) {
    work += works[k];
    if (k < speeds.size()) speed += speeds[k];
    if (k < speeds.size() || k + 1 == works.size()) longest = std::max(longest, work / speed);
  }
  return longest;
}

double first_move(const Simulation& simulation) {
  const std::vector<double>& moves = simulation.record().moves;
  return moves.empty() ? kLongEnough : moves.front() - kStart;
}

double moves_of(const Simulation& simulation) {
  return static_cast<double>(simulation.record().moves.size());
}

double jobs_on(Simulation& simulation, std::size_t node) {
  return static_cast<double>(simulation.world().count_on(node));
}

/// Moves for each of so many jobs, and minute, between the two moments, in seconds.
double moves_a_minute(const Simulation& simulation, std::size_t jobs, double from, double to) {
  const auto moves = std::ranges::count_if(simulation.record().moves,
                                           [&](double when) { return from <= when && when < to; });
  return static_cast<double>(moves) / static_cast<double>(jobs) / ((to - from) / 60);
}

void start_on_first(Simulation& simulation, std::size_t jobs, const SimpleJob& job) {
  for (std::size_t i = 0; i < jobs; ++i) simulation.submit(trace_of(job, i), {.start = kStart});
}

json eight_jobs(std::uint64_t seed) {
  Simulation simulation(cluster_of(equal_nodes(4)), {}, seed);
  start_on_first(simulation, 8, {.work = 60});
  simulation.run(kLongEnough);
  return {at_most("makespan relative to the optimum", (simulation.now() - kStart) / 120, 1.10),
          at_most("seconds to the first move", first_move(simulation), 3),
          figure("moves", moves_of(simulation))};
}

json unequal_speeds(std::uint64_t seed) {
  Simulation simulation(cluster_of({{.speed = 2}, {.speed = 1}, {.speed = 1}}), {}, seed);
  start_on_first(simulation, 8, {.work = 60});
  simulation.run(kLongEnough);
  return {at_most("makespan relative to the optimum", (simulation.now() - kStart) / 120, 1.15),
          at_most("makespan relative to all jobs at home", (simulation.now() - kStart) / 240, 1),
          figure("moves", moves_of(simulation))};
}

json balanced(std::uint64_t seed) {
  json figures;
  for (const std::size_t jobs : {8, 5, 7}) {
    Simulation simulation(cluster_of(equal_nodes(4)), {}, seed);
    start_on_first(simulation, jobs, {});
    simulation.run(640);
    figures.push_back(at_most("moves per job and minute, " + std::to_string(jobs) + " jobs",
                              moves_a_minute(simulation, jobs, 40, 640), 0.1));
  }
  return figures;
}

/// Jobs of every node at once: many decide about the same room.
json many_homes(std::uint64_t seed) {
  std::mt19937_64 random(seed);
  Simulation simulation(cluster_of(equal_nodes(100)), {}, seed);
  // 200 jobs on 20 of 100 nodes: two for each in the end.
  for (std::size_t i = 0; i < 200; ++i) simulation.submit(trace_of({}, i), {.home = random() % 20});
  simulation.run(30);
  double most = 0;
  for (std::size_t node = 0; node < 100; ++node) most = std::max(most, jobs_on(simulation, node));
  const double spread = moves_of(simulation);
  simulation.run(kStart + 330);
  return {at_most("jobs on the fullest node after 30 s (2 would be even)", most, 4),
          figure("moves in 30 s", spread),
          at_most("moves per job and minute after 30 s",
                  moves_a_minute(simulation, 200, kStart + 30, kStart + 330), 0.1)};
}

json owner_returns(std::uint64_t seed) {
  Simulation simulation(cluster_of(equal_nodes(4)), {}, seed);
  start_on_first(simulation, 4, {});
  simulation.run(60);
  const std::size_t busy = 1;
  const double guests = jobs_on(simulation, busy);
  simulation.world().cluster().nodes[busy].owner = 1;
  while (jobs_on(simulation, busy) > 0 && simulation.now() < 120)
    simulation.run(simulation.now() + 0.1);
  const double left = simulation.now() - 60;
  simulation.run(600);
  return {at_least("guests on the node before", guests, 1),
          at_most("seconds until they have left", left, 5),
          at_most("moves per job and minute from then on", moves_a_minute(simulation, 4, 80, 600),
                  0.1)};
}

json memory_pressure(std::uint64_t seed) {
  constexpr double kMemory = 4e9;
  Simulation simulation(cluster_of(std::vector<SimulatedNode>(4, {.memory = kMemory})), {}, seed);
  start_on_first(simulation, 4, {.memory = 500e6});
  simulation.run(60);
  // The owner's programs grow by 50 MB a second until nearly all is theirs.
  double least = kMemory;
  while (simulation.now() < 160) {
    double& used = simulation.world().cluster().nodes[1].owner_memory;
    used = std::min(3.9e9, used + 5e6);
    simulation.run(simulation.now() + 0.1);
    least = std::min(least, simulation.world().free_memory(1));
  }
  return {at_least("megabytes free at the worst moment", least / 1e6, 0),
          at_most("guests remaining", jobs_on(simulation, 1), 0)};
}

/// One of two jobs calls home so much that it is slower away than beside the other.
json calls_home(std::uint64_t seed) {
  Simulation simulation(cluster_of(equal_nodes(2)), {}, seed);
  start_on_first(simulation, 2, {.calls = 40000});
  simulation.run(600);
  return {at_least("jobs at home in the end", jobs_on(simulation, 0), 2),
          at_most("moves per job and minute from then on", moves_a_minute(simulation, 2, 60, 600),
                  0.1)};
}

/// Many jobs that all start on one node: the same ones in worlds of several kinds.
class Burst {
 public:
  Burst(std::size_t jobs, std::size_t nodes, std::uint64_t seed)
      : seed_(seed), nodes_(equal_nodes(nodes)), works_(jobs) {
    std::mt19937_64 random(seed);
    std::uniform_real_distribution<double> work(0, 120);
    std::ranges::generate(works_, [&] { return work(random); });
    optimum_ = offline_optimum(works_, nodes_);
  }

  struct Outcome {
    double makespan;  ///< over the optimum
    double moves;     ///< for each job
  };
  Outcome in(const SimulatedGossip& gossip, bool refuses_moves = false) const {
    SimulatedCluster cluster = cluster_of(nodes_, gossip);
    cluster.bytes_per_second = 1250 * kMegabyte;
    cluster.refuses_moves = refuses_moves;
    Simulation simulation(std::move(cluster), {.bandwidth = 1250}, seed_);
    for (std::size_t i = 0; i < works_.size(); ++i)
      simulation.submit(trace_of({.work = works_[i]}, i), {.start = kStart, .is_placed = true});
    simulation.run(kLongEnough);
    return {(simulation.now() - kStart) / optimum_,
            moves_of(simulation) / static_cast<double>(works_.size())};
  }
  double optimum() const { return optimum_; }

 private:
  std::uint64_t seed_;
  std::vector<SimulatedNode> nodes_;
  std::vector<double> works_;
  double optimum_ = 0;
};

json large_burst(std::uint64_t seed) {
  const Burst burst(10000, 1000, seed);
  const Burst::Outcome moved = burst.in({});
  return {at_most("makespan relative to the optimum", moved.makespan, 1.2),
          figure("with initial placement alone", burst.in({}, /*refuses_moves=*/true).makespan),
          figure("optimum in seconds", burst.optimum()),
          figure("moves per job, including initial placement", moved.moves)};
}

/// With what goes wrong in clusters.
json disturbed_burst(std::uint64_t seed) {
  const Burst burst(2000, 200, seed);
  return {
      at_most("makespan relative to the optimum", burst.in({}).makespan, 1.2),
      figure("with initial placement alone", burst.in({}, /*refuses_moves=*/true).makespan),
      figure("with 5 % of messages lost", burst.in({.loss = 0.05}).makespan),
      figure("with 10 % of nodes paused for 5 s, every 20 s", burst.in({.pauses = 0.1}).makespan),
      figure("with the cluster partitioned for 30 s", burst.in({.partition = 30}).makespan)};
}

/// Equal jobs that have their memory from the start, on a home of 16 CPUs beside ten nodes of 32.
/// At best they leave one by one at the link's full rate, until those that are left have a CPU
/// each.
double time_on_large_nodes(std::size_t jobs, double bytes, double work, std::uint64_t seed) {
  constexpr std::size_t kHomeCpus = 16;
  constexpr double kLink = 1250 * kMegabyte;
  std::vector<SimulatedNode> nodes(11, {.cpus = 32, .memory = 2e12});
  nodes.front().cpus = kHomeCpus;
  SimulatedCluster cluster = cluster_of(nodes);
  cluster.bytes_per_second = kLink;
  Simulation simulation(std::move(cluster), {}, seed);
  const auto trace = trace_of({.work = work, .memory = bytes, .growing = 0}, 0);
  for (std::size_t i = 0; i < jobs; ++i) simulation.submit(trace, {.start = kStart});
  simulation.run(kLongEnough);
  double best = work;
  for (std::size_t left = jobs; left > kHomeCpus; --left)
    best += bytes / kLink * (1 - kHomeCpus / static_cast<double>(left));
  return (simulation.now() - kStart) / best;
}

json large_nodes(std::uint64_t seed) {
  return {at_most("300 one-minute jobs of 250 MB, relative to the best that the link allows",
                  time_on_large_nodes(300, 250e6, 60, seed), 1.15),
          at_most("32 one-hour jobs of 32 GB, likewise", time_on_large_nodes(32, 32e9, 3600, seed),
                  1.15)};
}

struct Scenario {
  const char* name;
  const char* what;
  json (*run)(std::uint64_t seed);
};

constexpr Scenario kScenarios[] = {
    {"eight", "8 jobs of 60 s start on one of 4 equal nodes", eight_jobs},
    {"speeds", "8 jobs of 60 s start on the fast one of nodes of speed 2, 1 and 1", unequal_speeds},
    {"balanced", "8, 5 and 7 endless jobs on 4 nodes: once balanced, they stay", balanced},
    {"homes", "200 endless jobs start on 20 of 100 nodes, and 20 balancers decide", many_homes},
    {"owner", "a node with guests is needed by its owner", owner_returns},
    {"memory", "the memory of a node with guests fills up", memory_pressure},
    {"calls", "jobs with many forwarded system calls are moved, and turn out slower", calls_home},
    {"large", "jobs start on a home of 16 CPUs, beside ten nodes of 32, at 10 Gbit/s", large_nodes},
    {"burst", "10,000 jobs of 0 to 120 s start on one of 1,000 nodes", large_burst},
    {"disturbed", "2,000 jobs of 0 to 120 s start on one of 200 nodes", disturbed_burst},
};

}  // namespace

std::vector<std::pair<std::string, std::string>> job_scenarios() {
  std::vector<std::pair<std::string, std::string>> names;
  for (const Scenario& scenario : kScenarios) names.emplace_back(scenario.name, scenario.what);
  return names;
}

Result<json> simulate_jobs(const std::string& wanted, std::uint64_t seed) {
  json results = json::array();
  for (const Scenario& scenario : kScenarios)
    if (wanted.empty() || wanted == scenario.name)
      results.push_back(
          {{"scenario", scenario.name}, {"what", scenario.what}, {"figures", scenario.run(seed)}});
  if (results.empty()) return invalid_input(wanted + ": no such scenario");
  return results;
}

}  // namespace drover
