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

Why why_closed(const HomeNode& home, const NodeVector& own, const KnownNode& node,
               const PlacementSettings& settings) {
  if (node.vector.node == home.name) return {};
  if (own.lacks_migrated) return {Reason::kNodeSilent, "this node's migrated is not running"};
  if (own.stay) return Reason::kHomeStays;
  if (std::ranges::find(home.send_zones, node.zone) == home.send_zones.end())
    return {Reason::kNodeClosed,
            "is in zone " + node.zone + ", to which this node does not send jobs (send-zones)"};
  switch (node.health) {
    case NodeHealth::kAlive:
      break;
    case NodeHealth::kUnknown:
      return {Reason::kNodeSilent, "has not responded yet"};
    case NodeHealth::kSuspect:
      return {Reason::kNodeSilent, "is not responding"};
    case NodeHealth::kDead:
      return {Reason::kNodeSilent, "is dead"};
    case NodeHealth::kFenced:
      return {Reason::kNodeClosed, "is fenced: it needs an administrator's attention"};
  }
  if (node.age > oldest(settings))
    return {Reason::kNodeSilent, fmt::format("last responded {:.0f} s ago",
                                             std::chrono::duration<double>(node.age).count())};
  if (node.vector.protocol != kProtocol)
    return {Reason::kNodeUnfit, speaks_other_protocol(node.vector.protocol)};
  if (node.vector.draining) return {Reason::kNodeClosed, "is sending its guests away"};
  if (node.vector.is_paused) return {Reason::kNodeClosed, "is paused by its owner"};
  if (node.vector.lacks_migrated)
    return {Reason::kNodeSilent, "does not accept guests: its migrated is not running"};
  if (node.vector.has_unfit_kernel)
    return {Reason::kNodeUnfit, "does not accept guests: its kernel cannot run them"};
  if (node.vector.block) return {Reason::kNodeClosed, "is blocked: it does not accept guests"};
  const CpuProfile& there = node.vector.machine.cpu;
  if (!own.machine.cpu.known() || !there.known()) return {};
  const auto objection = cpu_objection(own.machine.cpu, there);
  return objection ? Why(Reason::kNodeUnfit, objection->words) : Why();
}

bool believed(const KnownNode& node, const PlacementSettings& settings) {
  return node.health == NodeHealth::kAlive && node.age <= oldest(settings);
}

}  // namespace drover
