// Which processes are worth holding against the rules of `adopt`. loadd asks every second, and to
// read /proc/PID/stat of every process of a large machine takes tens of milliseconds. The kernel
// module mos_acct names those that are using a CPU.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <set>
#include <vector>

#include "kmod/client/kernel_accounting.h"
#include "migrate/migrated/node/adopt_rule.h"

namespace drover {

class AdoptCandidates {
 public:
  /// Those that have used enough CPU time for one of the rules. With the module only the ones that
  /// have run lately or were kept since the last call, but for one call in kCallsPerScan.
  std::set<pid_t> find(const std::vector<AdoptRule>& rules);
  /// It fits a rule, and is to be found next time even if it sleeps.
  void keep(pid_t pid) { kept_.insert(pid); }

  /// One that sleeps may come to fit a rule, and is moved if the node runs out of memory.
  static constexpr std::uint64_t kCallsPerScan = 60;
  /// If those for which the module's list has no room use so many CPUs, one of them may be busy.
  static constexpr double kMostUnlistedCpus = 0.1;

 private:
  std::optional<KernelAccounting::Top> complete_top();

  OptionalAccounting module_;
  std::set<pid_t> kept_;
  std::uint64_t calls_ = 0;
};

}  // namespace drover
