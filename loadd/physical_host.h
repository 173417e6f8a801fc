// Which physical host a node runs on. KVM and Xen do not tell their guests, so a node with
// vmbalanced does: it finds the VMs' UUIDs in the nodes' vectors.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "common/local/vms.pb.h"
#include "loadd/node_vector.h"

namespace drover {

class PhysicalHost {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  /// It is told again in every kVmPeriod.
  static constexpr std::chrono::minutes kValidFor{1};

  void learn(TimePoint now, std::uint64_t host) {
    learned_ = host;
    valid_until_ = now + kValidFor;
  }
  /// As Machine::physical_host.
  std::uint64_t id(TimePoint now, std::uint64_t configured) const {
    return now < valid_until_ ? learned_ : configured;
  }

 private:
  std::uint64_t learned_ = 0;
  TimePoint valid_until_;
};

/// What this node has to tell whom, by their names: all VMs and hosts if it is the leader,
/// otherwise its own. A host without `physical-host` goes by its node's name.
std::map<std::string, std::uint64_t> hosts_to_tell(const local::VmStatus& status,
                                                   const std::vector<KnownNode>& nodes);

}  // namespace drover
