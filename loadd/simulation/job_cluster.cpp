#include "loadd/simulation/job_cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "loadd/placement/program_history.h"
#include "loadd/simulation/gossip_cluster.h"

namespace drover {

namespace {

constexpr double kGuestWeight = guest_share(kDefaultGuestWeight);

/// Part of its memory that a program writes while the rest is carried: carried again, while it
/// stands still.
constexpr double kWritten = 0.05;

/// A program has so much memory when it starts, and moves nearly for nothing.
constexpr double kAtStart = 1 * kMegabyte;

constexpr double kFirstDisturbance = 25;  // seconds
constexpr double kBetweenPauses = 20;
constexpr std::chrono::seconds kPause{5};

std::chrono::milliseconds span_of(double seconds) {
  return std::chrono::milliseconds(std::llround(seconds * 1000));
}

std::string name(std::size_t node) { return fmt::format("n{}", node + 1); }
std::size_t number(const std::string& name) { return std::stoul(name.substr(1)) - 1; }

}  // namespace

/// What nodes say is measured here, and when they have spoken they decide.
class JobCluster::Gossips final : public GossipCluster {
 public:
  explicit Gossips(JobCluster& jobs)
      : GossipCluster(jobs.nodes_.size(), {}, {.loss = jobs.world_.loss}, jobs.world_.seed),
        jobs_(jobs) {}

  std::vector<KnownNode> known_to(std::size_t node) const {
    return gossip(node)->nodes(clocks(node));
  }

 protected:
  NodeVector measure(std::size_t node) override { return jobs_.measure(node); }
  void act(std::size_t node) override { jobs_.decide(node); }

 private:
  JobCluster& jobs_;
};

struct JobCluster::Home {
  Home(std::size_t node, const PlacementSettings& settings, std::uint64_t seed)
      : balancer({name(node), {"lab"}}, settings, seed) {}

  Balancer balancer;
  JobWatch watch;
  ProgramRecords records;
  ProgramHistory programs{records};
  LinkSamples links;  // since its last decision
  std::vector<std::size_t> jobs;
};

JobCluster::JobCluster(World world, PlacementSettings settings, std::vector<SimulatedNode> nodes)
    : world_(world), nodes_(std::move(nodes)), loads_(nodes_.size()), random_(world.seed) {
  for (std::size_t i = 0; i < nodes_.size(); ++i)
    homes_.push_back(std::make_unique<Home>(i, settings, random_()));
  gossips_ = std::make_unique<Gossips>(*this);
  gossips_->start_all();
}
JobCluster::~JobCluster() = default;

std::size_t JobCluster::add(const SimulatedJob& job) {
  homes_[job.home]->jobs.push_back(jobs_.size());
  jobs_.emplace_back().SimulatedJob::operator=(job);
  jobs_.back().where = job.home;
  ++left_;
  return jobs_.size() - 1;
}

void JobCluster::run(double until) {
  while (left_ > 0 && now() < until) step();
}

double JobCluster::makespan() const {
  return jobs_.empty() ? 0 : std::ranges::max(jobs_, {}, &Job::ended).ended;
}

std::size_t JobCluster::jobs_on(std::size_t node) const {
  return static_cast<std::size_t>(std::ranges::count_if(
      jobs_, [&](const Job& job) { return job.runs() && job.where == node; }));
}

void JobCluster::step() {
  disturb();
  share_cpus();
  carry();
  ++steps_;
  gossips_->run_until(span_of(now()));
}

void JobCluster::disturb() {
  const auto step_of = [](double seconds) {
    return static_cast<std::uint64_t>(std::llround(seconds / kStep));
  };
  if (steps_ < step_of(kFirstDisturbance)) return;
  const std::uint64_t since = steps_ - step_of(kFirstDisturbance);
  if (world_.pauses > 0 && since % step_of(kBetweenPauses) == 0)
    for (std::size_t i = 0; i < nodes_.size(); ++i)
      if (std::bernoulli_distribution(world_.pauses)(random_)) gossips_->pause(i, kPause);
  if (world_.partition > 0 && (since == 0 || since == step_of(world_.partition)))
    for (std::size_t i = 0; i < nodes_.size(); i += 2) gossips_->put_on_side(i, since == 0 ? 1 : 0);
}

/// Whether something can be carried from one to the other now.
bool JobCluster::reached(std::size_t node, std::size_t other) const {
  return !gossips_->paused(node) && !gossips_->paused(other) &&
         gossips_->side(node) == gossips_->side(other);
}

void JobCluster::share_cpus() {
  std::vector<double> own(nodes_.size());
  std::vector<double> guests(nodes_.size());
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    own[i] = nodes_[i].owner;
    loads_[i].memory = nodes_[i].owner_memory;
    loads_[i].bodies = 0;
  }
  for (const Job& job : jobs_) {
    if (!job.runs()) continue;
    loads_[job.where].memory += job.memory_now();
    loads_[job.where].bodies += job.where == job.home ? 0 : 1;
    if (job.frozen <= 0) (job.where == job.home ? own : guests)[job.where] += 1;
  }
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    Load& load = loads_[i];
    load.own.push_back(own[i]);
    load.guests.push_back(guests[i]);
    if (load.own.size() > kStepsASecond) {
      load.own.pop_front();
      load.guests.pop_front();
    }
  }
  for (std::size_t i = 0; i < jobs_.size(); ++i) {
    Job& job = jobs_[i];
    if (job.ended >= 0 || job.start > now()) continue;
    if (!job.started) start(i);
    if (job.frozen > 0 || gossips_->paused(job.where)) continue;
    const SimulatedNode& node = nodes_[job.where];
    const bool away = job.where != job.home;
    const double room = std::max(node.cpus - own[job.where], node.cpus * kGuestWeight);
    const double share =
        away ? std::min(1.0, room / guests[job.where]) : std::min(1.0, node.cpus / own[job.where]);
    // Swapping: next to nothing is done.
    const double swapping = loads_[job.where].memory > node.memory ? 0.02 : 1;
    const double waits = away ? job.calls * world_.call_cost : 0;
    const double cpu = kStep * swapping / (1 / share + waits);
    (away ? job.cpu_away : job.cpu_home) += cpu;
    job.done += cpu * node.speed;
    if (job.done >= job.work) {
      job.ended = now() + kStep;
      job.to_carry = -1;
      --left_;
    }
  }
}

void JobCluster::start(std::size_t number_of_job) {
  Job& job = jobs_[number_of_job];
  job.started = true;
  if (!job.placed) return;
  Balancer& balancer = homes_[job.home]->balancer;
  const auto best = balancer.best_node(clock(), gossips_->known_to(job.home), {}, true);
  if (best && number(*best) != job.home) send(number_of_job, number(*best), "placed");
}

void JobCluster::send(std::size_t number_of_job, std::size_t target, std::string reason) {
  Job& job = jobs_[number_of_job];
  job.target = target;
  job.to_carry = job.memory_now();
  job.reason = std::move(reason);
}

/// A node's link is shared by the moves that leave it.
void JobCluster::carry() {
  std::vector<double> leaving(nodes_.size());
  for (const Job& job : jobs_)
    if (job.moving()) leaving[job.where] += 1;
  for (std::size_t i = 0; i < jobs_.size(); ++i) {
    Job& job = jobs_[i];
    if (!job.moving() || !reached(job.where, job.target)) continue;
    const double rate = world_.link * kMegabyte / leaving[job.where];
    if (job.to_carry > 0) {
      if (job.where == job.home)
        homes_[job.home]->links[name(job.target)].bytes_per_second +=
            std::min(job.to_carry, rate * kStep);
      job.to_carry = std::max(0.0, job.to_carry - rate * kStep);
      if (job.to_carry == 0) job.frozen = world_.freeze + kWritten * job.memory_now() / rate;
      continue;
    }
    job.frozen -= kStep;
    if (job.frozen > 1e-9) continue;
    job.frozen = 0;
    job.to_carry = -1;
    moves_.push_back({now() + kStep, i, job.where, job.target, job.reason});
    Balancer& balancer = homes_[job.home]->balancer;
    job.last_move = now() + kStep;
    job.where = job.target;
    balancer.move_ended(clock(), pid(i), {});
  }
}

NodeVector JobCluster::measure(std::size_t node) {
  const auto mean = [](const std::deque<double>& values) {
    double sum = 0;
    for (const double value : values) sum += value;
    return values.empty() ? 0 : sum / static_cast<double>(values.size());
  };
  const SimulatedNode& machine = nodes_[node];
  NodeVector vector;
  vector.load.cpus = machine.cpus;
  vector.load.speed = machine.speed;
  // Sensors are not exact.
  std::uniform_real_distribution<double> noise(0, 0.1);
  vector.load.guests = mean(loads_[node].guests);
  vector.load.runnable = mean(loads_[node].own) + vector.load.guests + noise(random_);
  vector.load.total_bytes = static_cast<std::uint64_t>(machine.memory);
  vector.load.free_bytes =
      static_cast<std::uint64_t>(std::max(0.0, machine.memory - loads_[node].memory));
  vector.guests = loads_[node].bodies;
  vector.stay = machine.stay;
  vector.block = machine.block;
  vector.draining = machine.draining;
  return vector;
}

void JobCluster::decide(std::size_t node) {
  Home& home = *homes_[node];
  std::erase_if(home.jobs, [&](std::size_t job) { return jobs_[job].ended >= 0; });
  const local::JobList listed = list(home);
  auto figures = home.watch.update(clock(), listed);
  if (world_.one_program) {
    home.programs.update(listed);
    for (JobFigures& job : figures) home.programs.complete(job);
  }
  if (figures.empty()) return;
  const auto known = gossips_->known_to(node);
  home.balancer.costs().take_links(clock(), std::exchange(home.links, {}));
  for (const MoveOrder& order : home.balancer.decide(clock(), known, figures)) {
    const auto job = static_cast<std::size_t>(order.pid) - 1;
    if (!world_.moves) {
      home.balancer.move_ended(clock(), order.pid, refusal("jobs do not move"));
      continue;
    }
    send(job, order.target == "home" ? node : number(order.target), order.reason);
  }
}

/// What migrated would answer to ListJobs.
local::JobList JobCluster::list(const Home& home) const {
  local::JobList list;
  for (const std::size_t i : home.jobs) {
    const Job& job = jobs_[i];
    if (!job.runs()) continue;
    local::Job& out = *list.add_jobs();
    const bool away = job.where != job.home;
    out.set_pid(pid(i));
    out.set_uid(1000);
    out.set_runnable(!away);
    out.set_home(name(job.home));
    out.set_where(name(job.where));
    out.set_state(job.moving() ? "leaving" : away ? "away" : "home");
    out.set_cpu_home_ns(static_cast<std::uint64_t>(job.cpu_home * 1e9));
    out.set_cpu_away_ns(static_cast<std::uint64_t>(job.cpu_away * 1e9));
    out.set_rss_bytes(static_cast<std::uint64_t>(job.memory_now()));
    if (away) {
      const double share = 1 / (1 + job.calls * world_.call_cost);
      out.set_calls_per_second(job.calls * share);
    }
    if (job.last_move >= 0)
      out.set_since_move_ms(static_cast<std::uint64_t>(1 + (now() - job.last_move) * 1000));
  }
  return list;
}

double JobCluster::Job::memory_now() const {
  if (!grows) return memory;
  return kAtStart + std::min(1.0, cpu_home + cpu_away) * std::max(0.0, memory - kAtStart);
}

std::chrono::steady_clock::time_point JobCluster::clock() const {
  return std::chrono::steady_clock::time_point(std::chrono::hours(1)) + gossips_->now();
}

}  // namespace drover
