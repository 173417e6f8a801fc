// A host of VMs for the cost function, from what its loadd and its libvirt report. Nothing that a
// VM says about itself is used.
#pragma once

#include <optional>
#include <unordered_map>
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
  std::vector<std::string> inactive{};  ///< the names of VMs that are defined, but shut off
  std::unordered_map<std::string, Error> obstacles{};  ///< by UUID: why a named VM must not move
};

struct HostView {
  /// As a home: its VMs share the CPUs with all its own work. Not `believed` unless both answer.
  Place place;
  std::vector<local::Vm> vms{};
  bool is_listed = false;               ///< `vms` are known
  std::vector<std::string> inactive{};  ///< as in HostSample
  std::unordered_map<std::string, Error> obstacles{};

  /// Fails if the VM has to stay whatever the load.
  Status check_movable(const local::Vm& vm) const;
};

/// `nodes`: as loadd lists them.
///
/// Under Xen, `settings.tunnel` is an obstacle to all VMs. If the connection to the target fails,
/// libvirt's thread that reads the VM's memory from a pipe ends, but leaves the pipe open, and Xen
/// waits for ever to write the rest (libxlTunnel3MigrationSrcFunc and libxlMigrationSrcStartTunnel
/// in src/libxl/libxl_migration.c). To go without the tunnel unasked would send it unencrypted.
HostView view_host(const std::string& name, const Result<local::NodeList>& nodes,
                   const Result<HostSample>& sample, const VmSettings& settings);

/// One line for each entry of `vm` that matches no VM, active or not; one if there is no entry.
std::vector<std::string> naming_mistakes(const std::vector<HostView>& hosts,
                                         const VmSettings& settings);

/// If there is such a mistake, any VM that is not named may have been meant, and gets a note of it.
/// Otherwise these have no note: a drain goes by that.
void note_naming_mistake(std::vector<HostView>& hosts, const VmSettings& settings);

/// The node that orders migrations: the first host that is not known to be gone; or empty.
std::string leader_of(const VmSettings& settings, const local::NodeList& nodes);

}  // namespace drover
