#include "common/placement/task_slots.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <utility>

namespace drover {
namespace {

/// Beyond those that loadd has told, costs grow in proportion.
double cost_of_slot(const local::Slots::Node& node, int taken) {
  const int told = node.costs_size();
  if (told == 0) return std::numeric_limits<float>::max();
  return taken < told ? node.costs(taken) : node.costs(told - 1) * (taken + 1.0) / told;
}

std::uint64_t bytes_of_task(const TaskDemand& demand, std::uint64_t wished_bytes) {
  return std::max(wished_bytes,
                  demand.memory_bytes > 0 ? demand.memory_bytes : TaskSlots::kBytesOfTask);
}

}  // namespace

void TaskSlots::update(local::Slots slots) {
  for (auto& [name, node] : nodes_) node.said.Clear();
  for (local::Slots::Node& node : *slots.mutable_nodes()) nodes_[node.name()].said.Swap(&node);
  for (auto& [name, node] : nodes_) node.take_free_bytes();
  slots.clear_nodes();
  slots_ = std::move(slots);
}

TaskSlots::Choice TaskSlots::choose(const TaskWish& wish, const TaskDemand& demand,
                                    Clock::time_point now) const {
  if (!wish.node.empty() && !nodes_.contains(wish.node)) return {wish.node, Reason::kInherited};
  const bool must_leave = wish.must_leave || !wish.node.empty();
  const int at_home = threads_at_home(wish) + wish.waiting;
  const double enough = 1 - slots_.hysteresis();
  const double most = must_leave ? std::numeric_limits<double>::infinity()
                                 : cost_of_slot(slots_.home(), at_home) * enough;
  Choice choice{"", wish.node.empty() ? Reason::kNoBetterNode : Reason::kNodeBusy};
  bool has_full = false;
  std::vector<std::pair<double, const std::pair<const std::string, Node>*>> able;
  for (const auto& entry : nodes_) {
    const auto& [name, node] = entry;
    if (!may_take(wish, name, node) || now < node.rests_until) continue;
    const double of_cpu = cost_of_slot(node.said, node.tasks);
    if (!wish.is_reserved && !node.has_room(bytes_of_task(demand, wish.memory_bytes)))
      has_full = has_full || node.tasks > 0;
    else if (const double cost = of_cpu + cost_of_link(node, demand); cost < most)
      able.emplace_back(cost, &entry);
    else if (of_cpu < most * enough)
      choice.reason = Reason::kLinkBound;
  }
  if (able.empty()) {
    choice.is_pending =
        must_leave ? has_full : width_of_home() > 0 && wish.at_home >= width_of_home();
    return choice;
  }
  const double least = std::ranges::min(able).first;
  std::erase_if(able, [&](const auto& one) { return one.first * enough > least; });
  const auto rank = [](const auto& one) { return std::pair(one.second->second.wear(), one.first); };
  return {std::ranges::min(able, {}, rank).second->first};
}

// One more than its CPUs keeps them busy while a command starts or reads.
int TaskSlots::width_of_home() const {
  return slots_.home().cpus() > 0 ? static_cast<int>(std::ceil(slots_.home().cpus())) + 1 : 0;
}

void TaskSlots::begin(pid_t task, const std::string& name, const TaskDemand& demand,
                      std::uint64_t wished_bytes) {
  Node& node = nodes_[name];
  ++node.tasks;
  tasks_[task] = {name, demand.link_bytes * node.said.seconds_per_byte(),
                  bytes_of_task(demand, wished_bytes)};
  node.promised_bytes += tasks_[task].bytes;
  node.promised_lately[0] = std::max(node.promised_lately[0], node.promised_bytes);
  link_load_.add(tasks_[task].link_use);
}

// Software is fetched once, so a wait for that counts only while home has a CPU free.
bool TaskSlots::has_lost(pid_t pid, const TaskWish& wish, const Progress& progress) {
  const auto found = tasks_.find(pid);
  if (found == tasks_.end()) return false;
  Task& task = found->second;
  const Node& node = nodes_[task.node];
  const double used = std::max(progress.cpu_seconds, TaskAccounts::kCostOfTask.count());
  const TaskDemand demand{0, progress.link_bytes / used};
  link_load_.remove(task.link_use);
  const double away = cost_of_slot(node.said, node.tasks - 1) + cost_of_link(node, demand);
  link_load_.add(task.link_use = demand.link_bytes * node.said.seconds_per_byte());

  const double waited =
      progress.waited_seconds - std::exchange(task.waited_seconds, progress.waited_seconds);
  if (wish.must_leave || !wish.node.empty()) return false;
  const int at_home = threads_at_home(wish);
  const double home = cost_of_slot(slots_.home(), at_home);
  const bool has_cpu_free = at_home + 1 <= std::max(1.0, slots_.home().cpus());
  const double away_as_it_is = cost_of_slot(node.said, 0) + progress.waited_seconds / used;
  if (home < (1 - slots_.hysteresis()) * (has_cpu_free ? away_as_it_is : away))
    task.lost_seconds += waited;
  return task.lost_seconds > used * home;
}

void TaskSlots::end(pid_t task, bool has_node_failed, Clock::time_point now) {
  const auto ended = tasks_.extract(task);
  if (!ended) return;
  link_load_.remove(ended.mapped().link_use);
  if (tasks_.empty()) link_load_ = {};  // rounding errors would add up
  Node& node = nodes_[ended.mapped().node];
  --node.tasks;
  node.promised_bytes -= ended.mapped().bytes;
  if (now < node.rests_until) return;
  node.rest = has_node_failed ? std::clamp(node.rest * 2, kFirstRest, kLongestRest)
                              : std::chrono::seconds(0);
  node.rests_until = now + node.rest;
}

bool TaskSlots::may_take(const TaskWish& wish, const std::string& name, const Node& node) const {
  if (!wish.node.empty()) return name == wish.node;
  return node.said.is_open() &&
         (wish.only_nodes.empty() || std::ranges::count(wish.only_nodes, name) > 0);
}

// loadd's count is a second old, so that of the job itself is taken from its execs.
int TaskSlots::threads_at_home(const TaskWish& wish) const {
  int others = 0, own = wish.at_home;
  for (const auto& [job, threads] : slots_.jobs()) {
    if (job == wish.job)
      own -= static_cast<int>(threads.away());
    else
      others += static_cast<int>(threads.at_home());
  }
  return std::max(others, wish.others_lately) + std::max(own, 0);
}

// A task waits for one round trip at its start and end together, and for one in between.
double TaskSlots::cost_of_link(const Node& node, const TaskDemand& demand) const {
  LinkLoad all(slots_.moved());
  all += link_load_;
  const double for_trips = demand.seconds > 0 ? 2 * node.said.round_trip_s() / demand.seconds : 0;
  return all.cost(demand.link_bytes * node.said.seconds_per_byte()) + for_trips;
}

// What is reported as free lacks what our tasks had taken a moment ago, which is at most what they
// were promised. Within these bounds the last value holds.
void TaskSlots::Node::take_free_bytes() {
  bytes_for_tasks = std::clamp(bytes_for_tasks, said.free_bytes(),
                               said.free_bytes() + std::ranges::max(promised_lately));
  std::shift_right(promised_lately.begin(), promised_lately.end(), 1);
  promised_lately[0] = promised_bytes;
}

bool TaskSlots::Node::has_room(std::uint64_t bytes) const {
  const std::uint64_t needed =
      tasks == 0 ? std::max(bytes, kBytesOfTask) : promised_bytes + bytes + kBytesOfTask;
  return tasks < most_tasks(said.cpus()) && (!said.has_free_bytes() || needed <= bytes_for_tasks);
}

/// Decides among nodes that cost about the same. One that has tasks has their files, so it comes
/// first while half of its CPUs are idle. Beyond that its cores share caches and a power budget.
double TaskSlots::Node::wear() const {
  if (tasks > 0 && 2 * (tasks + 1) <= said.cpus()) return -1;
  return said.cpus() > 0 ? tasks / said.cpus() : tasks;
}

}  // namespace drover
