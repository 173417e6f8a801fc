// A host of VMs for the cost function, from what its loadd and its libvirt report. Nothing that a
// VM says about itself is used.
#pragma once

#include <optional>
#include <vector>

#include "common/local/vms.pb.h"
#include "loadd/placement/cost.h"
#include "loadd/vms/vm_settings.h"

namespace drover {

/// What libvirt reports of a host.
struct HostSample {
  /// Of the whole machine, of which a Dom0's loadd sees only its own part.
  struct Xen {
    double cpus = 0;
    double free_bytes = 0;
    double total_bytes = 0;
    double dom0_load = 0;
  };

  std::vector<local::Vm> vms;  ///< without a Dom0
  std::optional<Xen> xen{};
};

struct HostView {
  /// As a home: its VMs share the CPUs with all its own work. Not `believed` unless both answer.
  Place place;
  std::vector<local::Vm> vms{};
  bool is_listed = false;  ///< `vms` are known
};

/// `nodes`: as loadd lists them.
HostView view_host(const std::string& name, const Result<local::NodeList>& nodes,
                   const Result<HostSample>& sample, const VmSettings& settings);

/// The node that orders migrations: the first host that is not known to be gone; or empty.
std::string leader_of(const VmSettings& settings, const local::NodeList& nodes);

}  // namespace drover
