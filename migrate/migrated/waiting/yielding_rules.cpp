#include "migrate/migrated/waiting/yielding_rules.h"

#include <algorithm>

namespace drover {

void YieldingRules::update(TimePoint now, double cpus,
                           const std::vector<WaitingRules::Process>& processes,
                           const std::set<pid_t>& paused) {
  // A deputy needs about so much CPU time for a pause in which all memory is sent.
  constexpr double kSecondsOfPause = 0.02, kSecondsOfByte = 2e-9;
  double needed_s = 0;
  std::vector<pid_t> busy;
  for (const WaitingRules::Process& process : processes) {
    if (paused.contains(process.pid))
      needed_s =
          std::max(needed_s, kSecondsOfPause + kSecondsOfByte * static_cast<double>(process.bytes));
    else if (process.is_busy && process.may_be_stopped && !process.command)
      busy.push_back(process.pid);
  }
  if (!yielding_.empty() && (needed_s == 0 || now >= until_)) {
    yielding_.clear();
    until_ = now + kLeastRunBetweenStops;
  }
  const std::chrono::duration<double> pause(needed_s * static_cast<double>(busy.size() + 1) / cpus);
  if (now < until_ || pause < kLongestLag / 2) return;
  const auto beside_deputy = static_cast<std::size_t>(std::max(cpus - 1, 0.0));
  busy.resize(busy.size() - std::min(busy.size(), beside_deputy));
  yielding_.insert(busy.begin(), busy.end());
  if (!yielding_.empty()) until_ = now + kLongest;
}

}  // namespace drover
