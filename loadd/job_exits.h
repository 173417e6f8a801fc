// The last figures of jobs' processes, from the kernel module mos_acct. Without it a run at home is
// known only up to the last list of jobs that had it: of a compiler that takes 0.3 s, a third is
// missing on average, and it seems less worth moving than it is.
#pragma once

#include <sys/types.h>

#include <set>
#include <vector>

#include "common/local/local.pb.h"
#include "kmod/client/kernel_accounting.h"

namespace drover {

/// To be made while loadd has CAP_NET_ADMIN.
class JobExits {
 public:
  /// Watches the processes in migrated's list from now on. Gives those that have ended since the
  /// last call; none without the module, and not those that it had no room for.
  std::vector<KernelAccounting::Exit> follow(const local::JobList& list);

 private:
  void watch(KernelAccounting& kernel, const local::JobList& list);

  OptionalAccounting module_;
  std::set<pid_t> watched_;
};

}  // namespace drover
