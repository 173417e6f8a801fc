#include "migrate/migrated/requests/adopt_candidates.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "migrate/process_status.h"

namespace drover {
namespace {

bool may_fit(const std::vector<AdoptRule>& rules, std::uint64_t cpu_ns) {
  return std::ranges::any_of(
      rules, [&](const AdoptRule& rule) { return std::chrono::nanoseconds(cpu_ns) >= rule.cpu; });
}

}  // namespace

std::set<pid_t> AdoptCandidates::find(const std::vector<AdoptRule>& rules) {
  std::set<pid_t> found = std::exchange(kept_, {});
  const auto take = [&](const auto& processes) {
    for (const auto& process : processes)
      if (may_fit(rules, process.cpu_ns)) found.insert(process.pid);
  };
  const bool scan = calls_++ % kCallsPerScan == 0;
  if (const auto top = scan ? std::nullopt : complete_top())
    take(top->processes);
  else if (const auto all = glance_at_processes())
    take(*all);
  return found;
}

/// Nothing unless every busy process is in it.
std::optional<KernelAccounting::Top> AdoptCandidates::complete_top() {
  KernelAccounting* const kernel = module_.get();
  if (kernel == nullptr) return std::nullopt;
  auto top = kernel->top();
  if (!top || !top->of_all) {
    module_.lost();
    return std::nullopt;
  }
  if (top->is_full && top->other_cpus > kMostUnlistedCpus) return std::nullopt;
  return *std::move(top);
}

}  // namespace drover
