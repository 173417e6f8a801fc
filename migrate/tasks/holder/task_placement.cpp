#include "migrate/tasks/holder/task_placement.h"

#include <algorithm>

#include "common/protocol.h"

namespace drover::tasks {

void TaskPlacement::update(const std::vector<local::Node>& nodes) {
  constexpr double kFading = 0.8;
  for (auto& [name, node] : nodes_) {
    node.said.Clear();
    node.lately = std::max<double>(node.tasks, node.lately * kFading);
  }
  for (const local::Node& node : nodes) (node.self() ? home_ : nodes_[node.node()].said) = node;
}

TaskPlacement::Choice TaskPlacement::choose(const control::AddJob& job, const std::string& wanted,
                                            int at_home, Clock::time_point now) const {
  constexpr double kMargin = 1.15;  // for what a task costs
  const auto is_allowed = [&](const std::string& name) {
    return job.only_nodes().empty() || std::ranges::count(job.only_nodes(), name) > 0;
  };
  if (!wanted.empty() && !nodes_.contains(wanted)) return {wanted};
  const bool must_leave = !wanted.empty() || job.mode() == control::ALL;
  const double least = must_leave ? -1 : speed_at_home(at_home) * kMargin;
  Choice choice;
  double best = least;
  bool has_full = false;
  for (const auto& [name, node] : nodes_) {
    const bool is_open = node.said.why_not().empty() &&
                         node.said.newest_protocol() >= kFirstWithTasks && is_allowed(name);
    if ((wanted.empty() ? !is_open : name != wanted) || now < node.rests_until) continue;
    if (!node.has_room(std::max(kBytesOfTask, job.memory_bytes()))) {
      has_full = has_full || node.tasks > 0;
    } else if (node.speed_of_next() > best) {
      best = node.speed_of_next();
      choice.node = name;
    }
  }
  choice.is_pending = choice.node.empty() && has_full &&
                      (must_leave || at_home + 1 > home_.cpus() * kMostTasksForCpu);
  return choice;
}

void TaskPlacement::begin(const std::string& name) {
  Node& node = nodes_[name];
  node.lately = std::max<double>(node.lately, ++node.tasks);
}

void TaskPlacement::end(const std::string& name, bool has_node_failed, Clock::time_point now) {
  Node& node = nodes_[name];
  --node.tasks;
  if (now < node.rests_until) return;
  node.rest = has_node_failed ? std::clamp(node.rest * 2, kFirstRest, kLongestRest)
                              : std::chrono::seconds(0);
  node.rests_until = now + node.rest;
}

// Guests get what the node's own work leaves. A task has several threads at times, and the node's
// daemons wait behind it, so some of the load that it reports is put down to ours.
double TaskPlacement::Node::speed_of_next() const {
  const double own_work = std::max(said.load() - said.guest_load() - lately / 2, 0.0);
  const double others = std::max(said.guest_load() - 2 * lately, 0.0);
  const double cpus = std::max(said.cpus() * (1 - said.steal()) - own_work, 0.0);
  return said.speed() * std::min(1.0, cpus / (others + tasks + 1));
}

// What is reported as free lacks what our tasks have taken, but not what they are about to.
bool TaskPlacement::Node::has_room(std::uint64_t bytes) const {
  return tasks < said.cpus() * kMostTasksForCpu + kMostTasksBeyond &&
         (said.total_bytes() == 0 || said.free_bytes() / (tasks / 2 + 1) >= bytes);
}

// It needs some CPU time to serve the tasks, which all wait for it.
double TaskPlacement::speed_at_home(int running) const {
  constexpr double kCpusServedByOne = 25, kLeastShare = 0.25;
  double served = 0;
  for (const auto& [name, node] : nodes_) served += std::min<double>(node.tasks, node.said.cpus());
  const double cpus =
      std::max(home_.cpus() - served / kCpusServedByOne, home_.cpus() * kLeastShare);
  return home_.speed() * std::min(1.0, cpus / (running + 1));
}

}  // namespace drover::tasks
