#include "loadd/placement/open_nodes.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/protocol.h"

namespace drover {

namespace {

std::chrono::duration<double> oldest(const PlacementSettings& settings) {
  return std::chrono::duration<double>(settings.oldest_vector);
}

}  // namespace

std::string why_closed(const HomeNode& home, const NodeVector& own, const KnownNode& node,
                       const PlacementSettings& settings) {
  if (node.vector.node == home.name) return {};
  if (own.lacks_migrated) return "this node's migrated is not running";
  if (own.stay) return "this node's jobs stay (mosctl stay)";
  if (std::ranges::find(home.send_zones, node.zone) == home.send_zones.end())
    return "is in zone " + node.zone + ", to which this node does not send jobs (send-zones)";
  switch (node.health) {
    case NodeHealth::kAlive:
      break;
    case NodeHealth::kUnknown:
      return "has not responded yet";
    case NodeHealth::kSuspect:
      return "is not responding";
    case NodeHealth::kDead:
      return "is dead";
    case NodeHealth::kFenced:
      return "is fenced: it needs an administrator's attention";
  }
  if (node.age > oldest(settings))
    return fmt::format("last responded {:.0f} s ago",
                       std::chrono::duration<double>(node.age).count());
  if (node.vector.draining) return "is sending its guests away";
  if (node.vector.lacks_migrated) return "does not accept guests: its migrated is not running";
  if (node.vector.has_unfit_kernel) return "does not accept guests: its kernel cannot run them";
  if (node.vector.block) return "is blocked: it does not accept guests";
  const auto spoken = common_protocols(own.speaks, node.vector.speaks);
  if (!spoken) return "speaks only " + in_words(node.vector.speaks);
  const CpuProfile& there = node.vector.machine.cpu;
  // Of a released version only a digest is known: what it refuses is learned (refusals.h).
  if (!own.machine.cpu.known() || !there.known()) return {};
  const auto objection = cpu_objection(own.machine.cpu, there, spoken->newest);
  return objection ? objection->words : "";
}

bool believed(const KnownNode& node, const PlacementSettings& settings) {
  return node.health == NodeHealth::kAlive && node.age <= oldest(settings);
}

}  // namespace drover
