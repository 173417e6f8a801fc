// Measures the VMs of one host, over a read-only connection.
//
// For QEMU, virConnectGetAllDomainStats gives the time for which each virtual CPU has waited for a
// real one (vcpu.N.delay). Xen's driver lacks that call. It reports a virtual CPU that waits as
// offline (libxlDomainGetVcpus in src/libxl/libxl_driver.c of libvirt 9.0).
#pragma once

#include <chrono>
#include <future>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/vmbalanced/libvirt.h"
#include "loadd/vmbalanced/vm_details.h"
#include "loadd/vms/host_view.h"

namespace drover {

/// A host that takes longer is not responding.
inline constexpr std::chrono::seconds kSampleTimeout{15};

class HostSampler {
 public:
  /// `settings` have to outlive it.
  HostSampler(std::string uri, const VmSettings& settings)
      : uri_(std::move(uri)), details_(settings) {}

  /// Loads are those since the last call; a VM that is new has none. Blocks, and connects if
  /// necessary. libvirt's protocol limits a host to 16,384 domains.
  Result<HostSample> sample();

 private:
  using Clock = std::chrono::steady_clock;
  struct Counters {
    Clock::time_point when = Clock::now();
    double used = 0;  ///< seconds
    std::optional<double> waited{};
    std::vector<virVcpuInfo> vcpus{};  ///< under Xen
  };
  using AllCounters = std::unordered_map<std::string, Counters>;  // by UUID

  Result<HostSample> sample_connected();
  Result<HostSample::Xen> xen_machine() const;
  AllCounters waiting_times();
  static AllCounters ask_waiting_times(const std::shared_ptr<virConnect>& connection);
  void set_load(const Counters& latest, local::Vm& vm) const;

  std::string uri_;
  VmDetails details_;
  std::shared_ptr<virConnect> connection_;
  std::future<AllCounters> waiting_times_;  // valid between samples only if they are late
  AllCounters counters_;
};

}  // namespace drover
