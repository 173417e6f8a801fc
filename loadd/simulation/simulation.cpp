#include "loadd/simulation/simulation.h"

#include <cmath>

#include "loadd/simulation/gossip_cluster.h"

namespace drover {

/// What nodes say is measured in the world, and when they have spoken they decide.
class Simulation::Gossips final : public GossipCluster {
 public:
  Gossips(Simulation& simulation, const SimulatedGossip& disturbances)
      : GossipCluster(simulation.world_.cluster().nodes.size(), {}, {.loss = disturbances.loss},
                      simulation.seed_),
        simulation_(simulation),
        disturbances_(disturbances),
        random_(simulation.seed_) {}

  /// Catches up with the world, and disturbs both.
  void step() {
    SimulatedWorld& world = simulation_.world_;
    run_until(std::chrono::milliseconds(std::llround(world.now() * 1000)));
    if (world.steps() >= world.steps_in(kFirstDisturbance))
      disturb(world.steps() - world.steps_in(kFirstDisturbance));
    for (std::size_t i = 0; i < size(); ++i) world.disturb(i, paused(i), side(i));
  }

 protected:
  NodeVector measure(std::size_t node) override {
    NodeVector vector = simulation_.world_.measure(node);
    // Sensors are not exact.
    vector.load.runnable += std::uniform_real_distribution<double>(0, 0.1)(random_);
    return vector;
  }

  void act(std::size_t node) override {
    if (const auto home = simulation_.homes_.find(node); home != simulation_.homes_.end())
      home->second.take_period(gossip(node)->nodes(clocks(node)));
  }

 private:
  static constexpr double kFirstDisturbance = 25, kBetweenPauses = 20;  // seconds
  static constexpr std::chrono::seconds kPause{5};

  void disturb(std::uint64_t steps) {
    const SimulatedWorld& world = simulation_.world_;
    if (disturbances_.pauses > 0 && steps % world.steps_in(kBetweenPauses) == 0)
      for (std::size_t i = 0; i < size(); ++i)
        if (std::bernoulli_distribution(disturbances_.pauses)(random_)) pause(i, kPause);
    if (disturbances_.partition > 0 &&
        (steps == 0 || steps == world.steps_in(disturbances_.partition)))
      for (std::size_t i = 0; i < size(); i += 2) put_on_side(i, steps == 0 ? 1 : 0);
  }

  Simulation& simulation_;
  SimulatedGossip disturbances_;
  std::mt19937_64 random_;
};

Simulation::Simulation(SimulatedCluster cluster, const PlacementSettings& settings,
                       std::uint64_t seed)
    : settings_(settings), seed_(seed), world_(std::move(cluster)) {
  const std::optional<SimulatedGossip> disturbances = world_.cluster().gossip;
  if (!disturbances) return;
  gossips_ = std::make_unique<Gossips>(*this, *disturbances);
  gossips_->start_all();
}

Simulation::~Simulation() = default;

void Simulation::submit(std::shared_ptr<const Trace> trace, const Submission& submission) {
  homes_.try_emplace(submission.home, submission.home, world_, record_, settings_,
                     seed_ + submission.home);
  const pid_t first =
      std::exchange(next_pid_, next_pid_ + static_cast<pid_t>(trace->processes.size()));
  jobs_.push_back({std::move(trace), submission, first});
}

bool Simulation::run(double until) {
  for (; !jobs_.empty(); step()) {
    if (world_.steps() >= world_.steps_in(until)) return false;
    advance_jobs();
  }
  return true;
}

void Simulation::advance_jobs() {
  const auto is_due = [this](const Job& job) {
    return world_.steps() >= world_.steps_in(job.submission.start);
  };
  for (Job& job : jobs_)
    if (is_due(job)) job.run.advance();
  for (auto& [node, home] : homes_) home.remove_ended();
  for (Job& job : jobs_) start_processes(job);
  jobs_.remove_if([](const Job& job) { return job.run.has_ended(); });
}

void Simulation::start_processes(Job& job) {
  for (std::size_t number = 0; number < job.is_born.size(); ++number) {
    if (job.is_born[number] || job.run.state(number) == ReplayedJob::State::kUnborn) continue;
    job.is_born[number] = true;
    const TracedProcess& traced = job.trace->processes[number];
    const pid_t parent = traced.parent ? job.first_pid + static_cast<pid_t>(*traced.parent) : 0;
    SimulatedHome& home = homes_.at(job.submission.home);
    home.start({job.first_pid + static_cast<pid_t>(number), parent, &traced, &job.run, number,
                std::to_string(job.first_pid), job.submission.home},
               *job.trace);
    if (job.submission.is_placed && number == 0) home.place_on_best_node(job.first_pid);
  }
}

void Simulation::step() {
  if (!gossips_ && world_.steps() % world_.steps_in(1) == 0)
    tell_all_nodes();
  else
    for (auto& [node, home] : homes_) home.glance_if_due();
  world_.step();
  for (auto& [node, home] : homes_) home.end_moves();
  if (gossips_) gossips_->step();
}

void Simulation::tell_all_nodes() {
  std::vector<KnownNode> latest(world_.cluster().nodes.size());
  for (std::size_t i = 0; i < latest.size(); ++i) {
    latest[i].vector = world_.measure(i);
    latest[i].vector.sequence = world_.steps() + 1;
    latest[i].zone = "lab";
    latest[i].health = NodeHealth::kAlive;
  }
  if (told_.empty()) told_ = latest;
  for (KnownNode& node : told_) node.age = std::chrono::seconds(1);
  for (auto& [node, home] : homes_) {
    std::vector<KnownNode> known = told_;
    known[node] = latest[node];
    home.take_period(std::move(known));
  }
  told_ = std::move(latest);
}

}  // namespace drover
