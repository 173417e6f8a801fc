// Why Xen keeps a machine's CPUs from running, by the kernel module mos_acct. The steal time in
// /proc/stat is the sum of waiting for the host's CPUs, of the domain's cap and of pauses
// (xen_steal_clock in Linux's drivers/xen/time.c). Only the first says that the host is full, and
// placement holds it against all machines there. A cap is this machine's own, like a quota, and a
// pause is over.
#pragma once

#include <optional>
#include <vector>

#include "kmod/client/kernel_accounting.h"
#include "loadd/node_vector.h"

namespace drover {

/// Turns successive run states into a machine's load.
class XenShares {
 public:
  /// Replaces `load.steal`, and bounds `load.cpus` by a cap. Changes nothing the first time, and
  /// when the counters have begun anew: after a restore, or with other CPUs.
  void correct(std::vector<KernelAccounting::RunStates> now, Load& load);

  /// A domain that was held for less of the time has had nearly all that it wanted.
  static constexpr double kLeastHeld = 0.1;

 private:
  std::vector<KernelAccounting::RunStates> before_;
  bool was_held_ = false;
};

/// The same with what the module says, if the machine is Xen's and it is loaded.
class XenRunStates {
 public:
  explicit XenRunStates(Virtualization machine);
  void correct(Load& load);

 private:
  std::optional<OptionalAccounting> module_;
  XenShares shares_;
};

}  // namespace drover
