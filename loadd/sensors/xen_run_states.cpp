#include "loadd/sensors/xen_run_states.h"

#include <algorithm>
#include <utility>

namespace drover {
namespace {

/// Of all CPUs of a machine between two looks, in nanoseconds.
struct RunStateSums {
  double all = 0;
  double running = 0;
  double runnable = 0;
  double offline = 0;
  double longest_active = 0;  ///< of one CPU: running or offline
};

std::optional<RunStateSums> run_states_between(
    const std::vector<KernelAccounting::RunStates>& before,
    const std::vector<KernelAccounting::RunStates>& now) {
  if (before.size() != now.size()) return std::nullopt;
  RunStateSums sums;
  for (std::size_t cpu = 0; cpu < now.size(); ++cpu) {
    const auto grown = [&](std::uint64_t KernelAccounting::RunStates::*state) {
      return static_cast<double>(static_cast<std::int64_t>(now[cpu].*state - before[cpu].*state));
    };
    const double running = grown(&KernelAccounting::RunStates::running);
    const double runnable = grown(&KernelAccounting::RunStates::runnable);
    const double blocked = grown(&KernelAccounting::RunStates::blocked);
    const double offline = grown(&KernelAccounting::RunStates::offline);
    if (std::min({running, runnable, blocked, offline}) < 0) return std::nullopt;
    sums.all += running + runnable + blocked + offline;
    sums.running += running;
    sums.runnable += runnable;
    sums.offline += offline;
    sums.longest_active = std::max(sums.longest_active, running + offline);
  }
  return sums.all > 0 ? std::optional(sums) : std::nullopt;
}

}  // namespace

void XenShares::correct(std::vector<KernelAccounting::RunStates> now, Load& load) {
  const auto sums = run_states_between(before_, now);
  before_ = std::move(now);
  const auto cpus = static_cast<double>(before_.size());
  const bool held = sums && sums->offline * cpus > kLeastHeld * sums->all;
  // Nobody looks during a pause, so it falls between two looks. A cap goes on.
  const bool capped = std::exchange(was_held_, held) && held;
  if (!sums) return;
  load.steal = sums->runnable / sums->all;
  // The cap is for all CPUs together: it is what they have got while there was work.
  if (capped) load.cpus = std::min(load.cpus, sums->running / sums->longest_active);
}

XenRunStates::XenRunStates(Virtualization machine) {
  if (machine == Virtualization::kXenDom0 || machine == Virtualization::kXenPv ||
      machine == Virtualization::kXenPvh)
    module_.emplace();
}

void XenRunStates::correct(Load& load) {
  KernelAccounting* const kernel = module_ ? module_->get() : nullptr;
  if (kernel == nullptr) return;
  if (auto states = kernel->run_states()) return shares_.correct(*std::move(states), load);
  module_->lost();
  shares_ = {};
}

}  // namespace drover
