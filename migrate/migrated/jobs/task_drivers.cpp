#include "migrate/migrated/jobs/task_drivers.h"

#include <algorithm>

namespace drover {

void TaskDrivers::add(const Lineage::Member& member) {
  parents_[member.pid].command = member.command;
  const std::chrono::nanoseconds life(member.ended_ns - member.began_ns);
  const auto found = parents_.find(member.parent);
  if (found == parents_.end() || !member.has_executed || life < kBriefest || life > kLongest)
    return;
  Parent& parent = found->second;
  ++parent.children;
  parent.first_ns = std::min(parent.first_ns, member.began_ns);
  parent.last_ns = std::max(parent.last_ns, member.ended_ns);
  parent.sum_ns += life.count();
}

// The workers of a pool all live as long as it does, and wait for it.
std::string TaskDrivers::busiest(double cpus) const {
  constexpr double kLeastCrowding = 1.5;
  const Parent* best = nullptr;
  for (const auto& [pid, parent] : parents_) {
    if (parent.children < kLeastChildren) continue;
    const double at_once =
        static_cast<double>(parent.sum_ns) / static_cast<double>(parent.last_ns - parent.first_ns);
    if (at_once >= kLeastCrowding * std::max(cpus, 1.0) && at_once <= parent.children / 2.0 &&
        (best == nullptr || parent.sum_ns > best->sum_ns))
      best = &parent;
  }
  return best != nullptr ? best->command : "";
}

}  // namespace drover
