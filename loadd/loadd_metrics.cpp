#include "loadd/loadd_metrics.h"

#include <algorithm>
#include <map>

namespace drover {
namespace {

constexpr NodeHealth kAllHealths[] = {NodeHealth::kUnknown, NodeHealth::kAlive,
                                      NodeHealth::kSuspect, NodeHealth::kDead, NodeHealth::kFenced};
constexpr PlacementDecision kAllDecisions[] = {
    PlacementDecision::kMove, PlacementDecision::kComeHome, PlacementDecision::kMoveFailed};

const char* name_of(PlacementDecision decision) {
  switch (decision) {
    case PlacementDecision::kMove:
      return "move";
    case PlacementDecision::kComeHome:
      return "come_home";
    case PlacementDecision::kMoveFailed:
      return "move_failed";
  }
  return "";
}

double in_seconds(std::chrono::milliseconds time) {
  return std::chrono::duration<double>(time).count();
}

}  // namespace

std::vector<MetricSpec> loadd_metrics() {
  using enum MetricKind;
  return {
      {"drover_node_load", kGauge, "Running and runnable threads, averaged over one second."},
      {"drover_node_guest_load", kGauge, "Running and runnable threads of other nodes' jobs."},
      {"drover_node_cpus", kGauge, "Usable CPUs, limited by any CPU quota."},
      {"drover_node_speed", kGauge, "CPU speed relative to a fixed reference machine."},
      {"drover_node_pressure_ratio", kGauge,
       "Fraction of time in which tasks were stalled on the resource (cpu, memory), 0 to 1."},
      {"drover_node_steal_ratio", kGauge, "Fraction of CPU time stolen by the hypervisor, 0 to 1."},
      {"drover_node_memory_free_bytes", kGauge, "Memory available without swapping."},
      {"drover_node_memory_bytes", kGauge, "Total memory of the node, capped by any memory limit."},
      {"drover_nodes", kGauge, "Other nodes, by their health as seen from this node."},
      {"drover_nodes_age_seconds", kGauge,
       "Age of the load information about the other live nodes: mean and oldest."},
      {"drover_decisions_total", kCounter,
       "Moves ordered by loadd, by decision: move, come_home; move_failed counts those that "
       "failed."},
      {"drover_decision_reasons_total", kCounter,
       "The same, by decision and by the code of its reason, or of the failure."},
      {"drover_processes_staying", kGauge,
       "Busy processes that stay on this node while it is crowded, by the code of the reason."},
      {"drover_queue_jobs", kGauge, "Programs waiting for a free node (mosrun -q)."},
      {"drover_queue_longest_wait_seconds", kGauge,
       "Longest time that a queued program has been waiting."},
      {"drover_loadd_info", kGauge,
       "Always 1; labeled with the node name and the version of loadd."},
  };
}

LoaddMetrics::LoaddMetrics(const std::string& node) : node_(node), metrics_(loadd_metrics()) {
  metrics_.set("drover_loadd_info", 1, {{"node", node}, {"version", DROVER_VERSION}});
  for (const PlacementDecision decision : kAllDecisions)
    metrics_.add("drover_decisions_total", 0, {{"decision", name_of(decision)}});
  queue(0, std::chrono::milliseconds(0));
  others({});
}

void LoaddMetrics::load(const NodeVector& self) {
  const Load& load = self.load;
  metrics_.set("drover_node_load", load.runnable);
  metrics_.set("drover_node_guest_load", load.guests);
  metrics_.set("drover_node_cpus", load.cpus);
  metrics_.set("drover_node_speed", load.speed);
  metrics_.set("drover_node_pressure_ratio", load.pressure_cpu, {{"resource", "cpu"}});
  metrics_.set("drover_node_pressure_ratio", load.pressure_memory, {{"resource", "memory"}});
  metrics_.set("drover_node_steal_ratio", load.steal);
  metrics_.set("drover_node_memory_free_bytes", static_cast<double>(load.free_bytes));
  metrics_.set("drover_node_memory_bytes", static_cast<double>(load.total_bytes));
}

void LoaddMetrics::others(std::span<const KnownNode> nodes) {
  std::map<NodeHealth, double> healths;
  std::chrono::milliseconds sum{0};
  std::chrono::milliseconds oldest{0};
  for (const KnownNode& node : nodes) {
    if (node.vector.node == node_) continue;
    healths[node.health] += 1;
    if (node.health != NodeHealth::kAlive) continue;
    sum += node.age;
    oldest = std::max(oldest, node.age);
  }
  for (const NodeHealth health : kAllHealths)
    metrics_.set("drover_nodes", healths[health],
                 {{"health", std::string(node_health_name(health))}});
  const double alive = std::max(healths[NodeHealth::kAlive], 1.0);
  metrics_.set("drover_nodes_age_seconds", in_seconds(sum) / alive, {{"which", "mean"}});
  metrics_.set("drover_nodes_age_seconds", in_seconds(oldest), {{"which", "oldest"}});
}

void LoaddMetrics::queue(std::size_t waiting, std::chrono::milliseconds longest) {
  metrics_.set("drover_queue_jobs", static_cast<double>(waiting));
  metrics_.set("drover_queue_longest_wait_seconds", in_seconds(longest));
}

void LoaddMetrics::decided(PlacementDecision decision, Reason reason) {
  metrics_.add("drover_decisions_total", 1, {{"decision", name_of(decision)}});
  metrics_.add("drover_decision_reasons_total", 1,
               {{"decision", name_of(decision)}, {"reason", std::string(reason_name(reason))}});
}

void LoaddMetrics::staying(const local::TellPlacement& placement) {
  for (auto& [code, count] : staying_) count = 0;
  for (const auto& [pid, code] : placement.stay_codes()) ++staying_[code];
  for (const auto& [code, count] : staying_)
    metrics_.set("drover_processes_staying", count, {{"reason", code}});
}

}  // namespace drover
