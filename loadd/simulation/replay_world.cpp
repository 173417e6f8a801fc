#include "loadd/simulation/replay_world.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace drover {
namespace {

/// That of the machine of docs/measurements.md, on which the traces were recorded.
constexpr double kSpeedOfMachine = 0.5;
// These are its CPU seconds, from the reports of runs in its lab.
constexpr double kDaemons = 0.015;                        // for each second
constexpr double kMoveFixed = 0.08, kMovePerByte = 9e-9;  // at each end
constexpr double kCheckPerByte = 1e-9;   // of the mapped files, at each move from home
constexpr double kFilesPerByte = 12e-9;  // to hash and copy them, once on each node
constexpr double kCallAtHome = 0.4e-3, kCallOnNode = 0.2e-3, kStreamPerByte = 8e-9;
constexpr double kProtection = 0.02;  // at home, for each second of a process that was moved
constexpr double kTaskAtHome = 0.04, kTaskOnNode = 0.1;  // for each second of a task

/// The share of a process's memory that is neither zeros, nor a file, nor compressed away.
constexpr double kShareSent = 0.6;
/// A call to a busy home with a quota waits for the next period of that.
constexpr double kWaitForQuota = 3e-3;

double bytes_of(const ReplayWorld::Process& process) {
  return process.is_task ? process.traced->task_bytes : process.traced->bytes;
}

}  // namespace

bool ReplayWorld::Process::works() const {
  return job->state(number) == ReplayedJob::State::kWorks && starts_in <= 0 &&
         !(move && move->stands_still && move->has_files);
}

double ReplayWorld::Process::memory_bytes() const {
  return traced->memory_bytes *
         (used() < traced->growing_seconds ? used() / traced->growing_seconds : 1);
}

double ReplayWorld::Process::library_bytes() const {
  return traced->library_bytes *
         (used() < traced->loading_seconds ? used() / traced->loading_seconds : 1);
}

ReplayWorld::ReplayWorld(ReplayCluster cluster)
    : cluster_(std::move(cluster)), nodes_(cluster_.cpus.size()) {}

void ReplayWorld::begin_move(Process& process, std::size_t target, bool stands_still) {
  const TracedProcess& traced = *process.traced;
  const double memory = process.memory_bytes();
  for (const std::size_t node : {std::size_t{0}, target})
    nodes_[node].files.try_emplace(traced.program, traced.mapped_bytes * kFilesPerByte);
  const double copying = kMoveFixed + memory * kMovePerByte;
  const double deputy = copying + (process.where == 0 ? traced.mapped_bytes * kCheckPerByte : 0);
  Move move{target, stands_still, deputy, copying, memory * kShareSent};
  move.figures.set_from(name(process.where));
  move.figures.set_to(name(target));
  move.figures.set_bytes(static_cast<std::uint64_t>(memory));
  move.figures.set_home_cpu_ns(static_cast<std::uint64_t>(deputy * 1e9));
  process.move = std::move(move);
}

void ReplayWorld::step(std::deque<Process>& processes) {
  share_out(processes);
  for (Process& process : processes) {
    process.starts_in -= kStep;
    if (process.move) carry(process);
    process.pace = 0;
    if (!process.works()) continue;
    if (process.where != 0) {
      compute_away(process);
    } else {
      process.pace = process.traced->threads * nodes_[0].share;
      process.cpu_home += process.pace * kStep;
    }
    process.job->work(process.number, process.pace * kStep);
  }
  measured_for_ += kStep;
}

// Serving comes first at home, and is taken from the step before. The link is shared evenly by
// those that could use their part of it.
void ReplayWorld::share_out(const std::deque<Process>& processes) {
  for (Node& node : nodes_) node.threads = std::exchange(node.hashers, 0);
  double wanted = 0, senders = 0;
  for (const Process& process : processes) {
    if (const auto& move = process.move; move && move->has_files) {
      nodes_[0].threads += move->at_home > 0 ? 1 : 0;
      nodes_[move->target != 0 ? move->target : process.where].threads += move->on_node > 0 ? 1 : 0;
      senders += move->bytes > 0 ? 1 : 0;
    }
    if (!process.works()) continue;
    nodes_[process.where].threads +=
        process.traced->threads * (process.where == 0 ? 1 : process.runnable);
    if (process.where == 0) continue;
    const double rate = bytes_of(process) * nodes_[process.where].share;
    if (rate * std::max(senders_, 1.0) > cluster_.bytes_per_second)
      senders += 1;
    else
      wanted += rate;
  }
  senders_ = senders + wanted / cluster_.bytes_per_second * std::max(senders_, 1.0);
  link_share_ = cluster_.bytes_per_second / std::max(senders_, 1.0);
  const double usable = cluster_.cpus[0] - kDaemons;
  serving_ = std::exchange(next_serving_, 0);
  slowed_ = std::min(1.0, usable / std::max(serving_ / slowed_, 1e-9));
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    const double cpus =
        cluster_.cpus[i] - (nodes_.size() > 1 ? kDaemons : 0) - (i == 0 ? serving_ : 0);
    nodes_[i].share = std::clamp(cpus / std::max(nodes_[i].threads, 1e-9), 1e-3, 1.0);
    nodes_[i].thread_seconds += nodes_[i].threads * kStep;
  }
}

void ReplayWorld::carry(Process& process) {
  if (!process.move) return;
  Move& move = *process.move;
  for (Node* const end : {nodes_.data(), &nodes_[move.target]}) {
    double& left = end->files[process.traced->program];
    if (left <= 0) continue;
    ++end->hashers;
    left -= end->share * kStep;
    return;
  }
  move.has_files = true;
  Node& node = nodes_[move.target != 0 ? move.target : process.where];
  const double worked = std::min(move.at_home, nodes_[0].share * kStep);
  move.at_home -= worked;
  process.deputy += worked;
  move.on_node -= std::min(move.on_node, node.share * kStep);
  const double sent = std::min(move.bytes, link_share_ * kStep);
  move.bytes -= sent;
  if (process.where != 0) return;
  node.bytes += sent;
  if (sent > 0) node.full_seconds = measured_for_ + kStep;
}

void ReplayWorld::compute_away(Process& process) {
  Node& node = nodes_[process.where];
  const double trips = process.is_task ? 0 : process.traced->round_trips;
  const bool is_throttled = cluster_.cpus[0] < 1 && nodes_[0].threads > 0;
  const double trip = cluster_.round_trip + kCallAtHome + (is_throttled ? kWaitForQuota : 0);
  const double overhead = process.is_task ? kTaskOnNode : trips * kCallOnNode;
  const double on_cpu = (1 + overhead) / (node.share * process.traced->threads);
  const double on_link = bytes_of(process) / link_share_;
  process.pace = slowed_ / std::max(on_cpu + trips * trip, on_link);
  process.runnable = std::clamp(on_cpu * process.pace, 0.01, 1.0);

  const double worked = process.pace * kStep;
  const double served = (process.is_task ? kTaskAtHome : kProtection + trips * kCallAtHome) +
                        bytes_of(process) * kStreamPerByte;
  next_serving_ += served * process.pace;
  process.cpu_away += worked;
  process.deputy += served * worked;
  process.calls += trips * worked;
  process.link_bytes += bytes_of(process) * worked;
  node.bytes += bytes_of(process) * worked;
  if (on_link < on_cpu + trips * trip) return;
  process.waited += (1 - process.runnable) * kStep;
  node.full_seconds = measured_for_ + kStep;
}

std::vector<KnownNode> ReplayWorld::measure_nodes(const std::deque<Process>& processes) {
  std::vector<KnownNode> known(nodes_.size());
  ++measurements_;
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    known[i].zone = "lab";
    known[i].health = NodeHealth::kAlive;
    NodeVector& vector = known[i].vector;
    vector.node = name(i);
    vector.sequence = measurements_;
    vector.load.cpus = cluster_.reported_cpus > 0 ? cluster_.reported_cpus : cluster_.cpus[i];
    vector.load.speed = kSpeedOfMachine;
    vector.load.runnable =
        std::exchange(nodes_[i].thread_seconds, 0) / std::max(measured_for_, kStep);
    vector.load.guests = i == 0 ? 0 : vector.load.runnable;
    vector.load.free_bytes = vector.load.total_bytes = 64ULL << 30;
  }
  known[0].vector.load.owner_cpus = std::min(known[0].vector.load.runnable, cluster_.cpus[0]);
  for (const Process& process : processes)
    if (process.where != 0 && !process.is_task) ++known[process.where].vector.guests;
  measured_for_ = 0;
  return known;
}

// It is called before `measure_nodes`. A link counts as full if it still is, and all links together
// have carried nearly all that they can.
LinkSamples ReplayWorld::measure_links() {
  constexpr double kNearlyAll = 0.9;
  const double seconds = std::max(measured_for_, kStep);
  double bytes = 0;
  for (const Node& node : nodes_) bytes += node.bytes;
  const bool is_busy = bytes > kNearlyAll * cluster_.bytes_per_second * seconds;
  LinkSamples samples;
  for (std::size_t i = 1; i < nodes_.size(); ++i)
    samples[name(i)] = {std::exchange(nodes_[i].bytes, 0) / seconds,
                        std::exchange(nodes_[i].full_seconds, 0) > kNearlyAll * seconds && is_busy,
                        cluster_.round_trip};
  return samples;
}

}  // namespace drover
