#include "migrate/deputy/barred_memory.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <utility>

#include "common/process/limits.h"
#include "migrate/deputy/hollow_process.h"

namespace drover {
namespace {

constexpr int kOpenToAll = PROT_READ | PROT_WRITE;

/// Leaves out those that the kernel refuses: one may be sealed (mseal(2)).
Status protect_each(const HollowThread& leader, const ForeignMemory& memory,
                    std::span<const ForeignRange> ranges, std::uint64_t protection) {
  constexpr std::size_t kInARow = 64;
  if (ranges.empty()) return {};
  DROVER_TRY(Injection injection, Injection::trapping(leader.thread(), leader.scratch()));
  while (!ranges.empty()) {
    std::vector<InjectedCall> calls;
    for (const ForeignRange& range : ranges.first(std::min(ranges.size(), kInARow)))
      calls.push_back({"mprotect", SYS_mprotect, {range.start.value(), range.size(), protection}});
    DROVER_TRY(const CallsMade made, injection.call_while_good(memory, calls));
    ranges = ranges.subspan(std::min(made.good + 1, calls.size()));
  }
  return injection.end();
}

}  // namespace

Status BarredMemory::bar(const HollowThread& leader, const ForeignMemory& memory,
                         std::vector<MemoryArea> areas, const std::vector<ForeignRange>& but) {
  DROVER_TRY(const MemoryLimits limits, memory_limits_of(memory.pid()));
  if (limits.data.soft != Limit::kNone) return {};
  std::erase_if(areas, [](const MemoryArea& area) {
    return !is_dropped(area) || area.flags.userfault || area.protection != kOpenToAll;
  });
  for (const ForeignRange& range : but) areas = without(std::move(areas), range);
  for (const MemoryArea& area : without(std::move(areas), leader.scratch().range()))
    barred_.push_back(area.range);
  return protect_each(leader, memory, barred_, PROT_NONE);
}

Status BarredMemory::open(const HollowThread& leader, const ForeignMemory& memory) {
  return protect_each(leader, memory, std::exchange(barred_, {}), kOpenToAll);
}

}  // namespace drover
