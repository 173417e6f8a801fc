// What vmbalanced is told by its configuration.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "common/config.h"

namespace drover {

struct VmSettings {
  enum class Mode : std::uint8_t { kOff, kAdvise, kOn };
  struct Host {
    std::string node;
    std::string uri;  ///< of its libvirt, from any of the hosts
  };
  /// Each takes a thread and a connection.
  static constexpr std::size_t kMostHosts = 256;

  std::string node;
  std::string run_dir;
  std::string state_dir;
  Mode mode = Mode::kOff;
  std::vector<Host> hosts;
  std::vector<std::string> patterns;      ///< of VMs' names
  std::vector<std::string> shared_disks;  ///< patterns, too
  std::chrono::seconds imbalance{0};      ///< how long one has to last
  bool tunnel = true;

  /// Whether the VM of this name may be migrated.
  bool names(const std::string& vm) const;
  /// Whether the administrator has said that the disk of this name is the same on all hosts.
  bool shares(const std::string& disk) const;
  /// Empty if that is no host.
  std::string uri_of(const std::string& host) const;
};

/// `pattern`: the name itself, or as for fnmatch(3).
bool matches_vm_pattern(const std::string& pattern, const std::string& name);

Options vm_options();
/// Their values, once parsed.
Result<VmSettings> vm_settings(const Options& options);

}  // namespace drover
