#include "migrate/migrated/requests/memory_objections.h"

#include <algorithm>
#include <system_error>
#include <thread>

#include "common/clock.h"
#include "migrate/image/memory_objection.h"

namespace drover {
namespace {

/// Programs map and unmap shared memory as they go.
constexpr std::chrono::seconds kFindingHoldsFor{4};
/// Examining takes no more than this part of a CPU.
constexpr int kRestAfterExamining = 200;

}  // namespace

Why MemoryObjections::of(const std::string& job, const ProcessStatus& process) {
  Known& known = programs_[{job, process.command}];
  known.asked = Clock::now();
  known.pid = process.pid;
  return known.why;
}

void MemoryObjections::examine_next(double cpus) {
  const auto now = Clock::now();
  std::erase_if(programs_,
                [&](const auto& entry) { return entry.second.asked + kFindingHoldsFor < now; });
  if (finding_.valid()) {
    if (finding_.wait_for(Clock::duration::zero()) != std::future_status::ready) return;
    const Finding finding = finding_.get();
    rests_until_ =
        now + static_cast<int>(kRestAfterExamining / std::min(1.0, cpus)) * finding.cpu_time;
    if (const auto known = programs_.find(finding.program); known != programs_.end())
      known->second.why = finding.why;
  }
  const auto next = std::ranges::min_element(
      programs_, {}, [](const auto& entry) { return entry.second.examined; });
  if (next == programs_.end() || now < rests_until_ ||
      now < next->second.examined + kFindingHoldsFor)
    return;
  next->second.examined = now;
  std::packaged_task<Finding()> task([program = next->first, pid = next->second.pid] {
    Why why = objection_of_memory(pid);
    return Finding{program, std::move(why),
                   std::chrono::nanoseconds(now_ns(CLOCK_THREAD_CPUTIME_ID))};
  });
  finding_ = task.get_future();
  try {
    std::thread(std::move(task)).detach();
  } catch (const std::system_error&) {
    finding_ = {};  // there may be a thread for the next sample
  }
}

}  // namespace drover
