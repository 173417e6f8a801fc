#include "loadd/simulation/simulated_world.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace drover {
namespace {

/// A call to a busy home with a quota waits for the next period of that.
constexpr double kWaitForQuota = 3e-3;
/// Of its work, a node that swaps does so much.
constexpr double kPaceWhileSwapping = 0.02;
/// What a node says whose memory never fills.
constexpr std::uint64_t kAmpleMemory = 64ULL << 30;

double bytes_of(const SimulatedWorld::Process& process) {
  return process.is_task ? process.traced->task_bytes : process.traced->bytes;
}

/// The end of the move that is not home; of two such, the target.
std::size_t far_end_of(const SimulatedWorld::Process& process, const SimulatedWorld::Move& move) {
  return move.target != process.home ? move.target : process.where;
}

}  // namespace

bool SimulatedWorld::Process::works() const {
  const bool is_stopped =
      move && move->has_files && (move->stands_still || (move->bytes <= 0 && move->pause > 0));
  return job->state(number) == ReplayedJob::State::kWorks && starts_in <= 0 && !is_stopped;
}

double SimulatedWorld::Process::memory_bytes() const {
  return traced->memory_bytes *
         (used() < traced->growing_seconds ? used() / traced->growing_seconds : 1);
}

double SimulatedWorld::Process::library_bytes() const {
  return traced->library_bytes *
         (used() < traced->loading_seconds ? used() / traced->loading_seconds : 1);
}

SimulatedWorld::SimulatedWorld(SimulatedCluster cluster)
    : cluster_(std::move(cluster)), nodes_(cluster_.nodes.size()) {}

void SimulatedWorld::disturb(std::size_t node, bool is_paused, int side) {
  nodes_[node].is_paused = is_paused;
  nodes_[node].side = side;
}

void SimulatedWorld::begin_move(Process& process, std::size_t target, bool stands_still) {
  const TracedProcess& traced = *process.traced;
  const MechanismCosts& costs = cluster_.costs;
  const double memory = process.memory_bytes();
  for (const std::size_t node : {process.home, target})
    nodes_[node].files.try_emplace(traced.program, traced.mapped_bytes * costs.files_per_byte);
  const double copying = costs.move_fixed + memory * costs.move_per_byte;
  const double deputy =
      copying + (process.is_away() ? 0 : traced.mapped_bytes * costs.check_per_byte);
  const double written = stands_still ? 0 : costs.share_written * memory;
  Move move{target,
            stands_still,
            deputy,
            copying,
            memory * costs.share_sent,
            costs.pause + written / cluster_.bytes_per_second};
  move.figures.set_from(name(process.where));
  move.figures.set_to(name(target));
  move.figures.set_bytes(static_cast<std::uint64_t>(memory));
  move.figures.set_home_cpu_ns(static_cast<std::uint64_t>(deputy * 1e9));
  process.move = std::move(move);
}

void SimulatedWorld::step() {
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    Node& node = nodes_[i];
    node.own.count = std::exchange(node.own.hashers, 0) + cluster_.nodes[i].owner;
    node.guests.count = std::exchange(node.guests.hashers, 0);
    node.memory = cluster_.nodes[i].owner_memory;
    node.bodies = 0;
  }
  for (const Node& home : nodes_)
    for (const Process& process : home.processes) count_demand(process);
  for (std::size_t i = 0; i < nodes_.size(); ++i) share_out(i);
  for (Node& home : nodes_)
    for (Process& process : home.processes) {
      process.starts_in -= cluster_.step;
      if (process.move) carry(process, *process.move);
      compute(process);
    }
  for (Node& node : nodes_) {
    node.measured_for += cluster_.step;
    node.link.measured_for += cluster_.step;
  }
  ++steps_;
}

std::uint64_t SimulatedWorld::steps_in(double seconds) const {
  return static_cast<std::uint64_t>(std::llround(seconds / cluster_.step));
}

void SimulatedWorld::count_demand(const Process& process) {
  Node& node = nodes_[process.where];
  node.memory += process.memory_bytes();
  node.bodies += process.is_away() && !process.is_task ? 1 : 0;
  if (const auto& move = process.move; move && move->has_files) {
    nodes_[process.home].own.count += move->at_home > 0 ? 1 : 0;
    threads_on(far_end_of(process, *move), process).count += move->on_node > 0 ? 1 : 0;
    link_of_move(process, *move).eager += move->bytes > 0 ? 1 : 0;
  }
  if (!process.works()) return;
  threads_on(process.where, process).count +=
      process.traced->threads * (process.is_away() ? process.runnable : 1);
  if (!process.is_away()) return;
  Link& link = nodes_[process.home].link;
  const double rate = bytes_of(process) * node.guests.share;
  if (rate * std::max(link.senders, 1.0) > cluster_.bytes_per_second)
    link.eager += 1;
  else
    link.wanted += rate;
}

// Serving comes first, and is taken from the step before; then the node's own work; then its
// guests. The link is shared evenly by those that could use their part of it.
void SimulatedWorld::share_out(std::size_t number) {
  Node& node = nodes_[number];
  Link& link = node.link;
  link.senders = std::exchange(link.eager, 0) + std::exchange(link.wanted, 0) /
                                                    cluster_.bytes_per_second *
                                                    std::max(link.senders, 1.0);
  link.share = cluster_.bytes_per_second / std::max(link.senders, 1.0);

  const double usable =
      cluster_.nodes[number].cpus - (nodes_.size() > 1 ? cluster_.costs.daemons : 0);
  node.serving = std::exchange(node.next_serving, 0);
  node.slowed = std::min(1.0, usable / std::max(node.serving / node.slowed, 1e-9));
  const double cpus = usable - node.serving;
  const double for_guests =
      std::max(cpus - node.own.count, cpus * guest_share(kDefaultGuestWeight));
  const double pace = free_memory(number) < 0 ? kPaceWhileSwapping : 1;
  for (const auto& [threads, room] :
       {std::pair(&node.own, cpus), std::pair(&node.guests, for_guests)}) {
    threads->share = pace * std::clamp(room / std::max(threads->count, 1e-9), 1e-6, 1.0);
    threads->seconds += threads->count * cluster_.step;
  }
}

SimulatedWorld::Threads& SimulatedWorld::threads_on(std::size_t node, const Process& process) {
  return node == process.home ? nodes_[node].own : nodes_[node].guests;
}

SimulatedWorld::Link& SimulatedWorld::link_of_move(const Process& process, const Move& move) {
  return nodes_[move.target == process.home ? process.home : process.where].link;
}

void SimulatedWorld::carry(Process& process, Move& move) {
  const Node &from = nodes_[process.where], &to = nodes_[move.target];
  if (from.is_paused || to.is_paused || from.side != to.side) return;
  for (const std::size_t end : {process.home, move.target}) {
    double& left = nodes_[end].files[process.traced->program];
    if (left <= 0) continue;
    Threads& threads = threads_on(end, process);
    ++threads.hashers;
    left -= threads.share * cluster_.step;
    return;
  }
  move.has_files = true;
  if (move.bytes <= 0)
    move.pause = move.pause > 1.5 * cluster_.step ? move.pause - cluster_.step : 0;
  const double worked = std::min(move.at_home, nodes_[process.home].own.share * cluster_.step);
  move.at_home -= worked;
  process.deputy += worked;
  move.on_node -=
      std::min(move.on_node, threads_on(far_end_of(process, move), process).share * cluster_.step);
  Link& link = link_of_move(process, move);
  const double sent = std::min(move.bytes, link.share * cluster_.step);
  move.bytes -= sent;
  if (process.is_away() || sent <= 0) return;
  link.to[move.target].bytes += sent;
  link.to[move.target].full_seconds = link.measured_for + cluster_.step;
}

void SimulatedWorld::compute(Process& process) {
  process.pace = 0;
  if (!process.works() || nodes_[process.where].is_paused) return;
  if (process.is_away()) {
    compute_away(process);
  } else {
    process.pace = process.traced->threads * nodes_[process.home].own.share;
    process.cpu_home += process.pace * cluster_.step;
  }
  const double speed = cluster_.nodes[process.where].speed / cluster_.costs.speed;
  process.job->work(process.number, process.pace * cluster_.step * speed);
}

void SimulatedWorld::compute_away(Process& process) {
  const MechanismCosts& costs = cluster_.costs;
  Node& home = nodes_[process.home];
  const double trips = process.is_task ? 0 : process.traced->round_trips;
  const bool is_throttled = cluster_.nodes[process.home].cpus < 1 && home.own.count > 0;
  const double trip = cluster_.round_trip + costs.call_at_home + (is_throttled ? kWaitForQuota : 0);
  const double overhead = process.is_task ? costs.task_on_node : trips * costs.call_on_node;
  const double on_cpu =
      (1 + overhead) / (nodes_[process.where].guests.share * process.traced->threads);
  const double on_link = bytes_of(process) / home.link.share;
  process.pace = home.slowed / std::max(on_cpu + trips * trip, on_link);
  process.runnable = std::clamp(on_cpu * process.pace, 0.01, 1.0);

  const double worked = process.pace * cluster_.step;
  const double served =
      (process.is_task ? costs.task_at_home : costs.protection + trips * costs.call_at_home) +
      bytes_of(process) * costs.stream_per_byte;
  home.next_serving += served * process.pace;
  process.cpu_away += worked;
  process.deputy += served * worked;
  process.calls += trips * worked;
  process.link_bytes += bytes_of(process) * worked;
  if (bytes_of(process) <= 0) return;
  Link::Use& use = home.link.to[process.where];
  use.bytes += bytes_of(process) * worked;
  if (on_link < on_cpu + trips * trip) return;
  process.waited += (1 - process.runnable) * cluster_.step;
  use.full_seconds = home.link.measured_for + cluster_.step;
}

NodeVector SimulatedWorld::measure(std::size_t number) {
  Node& node = nodes_[number];
  const SimulatedNode& machine = cluster_.nodes[number];
  const double seconds = std::max(std::exchange(node.measured_for, 0), cluster_.step);
  const double own = std::exchange(node.own.seconds, 0) / seconds;
  NodeVector vector;
  vector.node = name(number);
  vector.load.cpus = cluster_.reported_cpus > 0 ? cluster_.reported_cpus : machine.cpus;
  vector.load.speed = machine.speed;
  vector.load.guests = std::exchange(node.guests.seconds, 0) / seconds;
  vector.load.runnable = own + vector.load.guests;
  vector.load.owner_cpus = std::min(own, machine.cpus);
  vector.load.total_bytes =
      machine.memory ? static_cast<std::uint64_t>(*machine.memory) : kAmpleMemory;
  vector.load.free_bytes = static_cast<std::uint64_t>(std::max(0.0, free_memory(number)));
  vector.guests = node.bodies;
  return vector;
}

// A link counts as full if it still is, and all links together have carried nearly all that they
// can.
LinkSamples SimulatedWorld::measure_links(std::size_t home) {
  constexpr double kNearlyAll = 0.9;
  Link& link = nodes_[home].link;
  const double seconds = std::max(std::exchange(link.measured_for, 0), cluster_.step);
  auto uses = std::exchange(link.to, {});
  double bytes = 0;
  for (const auto& [node, use] : uses) bytes += use.bytes;
  const bool is_busy = bytes > kNearlyAll * cluster_.bytes_per_second * seconds;
  LinkSamples samples;
  for (std::size_t i = 0; i < nodes_.size(); ++i)
    if (i != home)
      samples[name(i)] = {uses[i].bytes / seconds,
                          uses[i].full_seconds > kNearlyAll * seconds && is_busy,
                          cluster_.round_trip};
  return samples;
}

double SimulatedWorld::free_memory(std::size_t node) const {
  const std::optional<double>& memory = cluster_.nodes[node].memory;
  return memory ? *memory - nodes_[node].memory : static_cast<double>(kAmpleMemory);
}

std::size_t SimulatedWorld::count_on(std::size_t node) const {
  std::size_t count = 0;
  for (const Node& home : nodes_)
    count += static_cast<std::size_t>(std::ranges::count(home.processes, node, &Process::where));
  return count;
}

}  // namespace drover
