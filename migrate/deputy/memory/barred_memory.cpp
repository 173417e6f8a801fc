#include "migrate/deputy/memory/barred_memory.h"

#include <sys/mman.h>

#include <algorithm>
#include <utility>

#include "common/process/injection/memory_calls.h"
#include "common/process/limits.h"
#include "common/process/proc_status.h"
#include "migrate/deputy/memory/hollow_process.h"
#include "migrate/image/io_rings.h"

namespace drover {
namespace {

Result<bool> is_over_data_limit(pid_t pid) {
  DROVER_TRY(const MemoryLimits limits, memory_limits_of(pid));
  if (limits.data.soft == Limit::kNone) return false;
  DROVER_TRY(const ProcStatus status, ProcStatus::read(pid));
  return status.decimal("VmData").value_or(0) * 1024 > limits.data.soft;
}

/// Leaves out those that the kernel refuses: one may be sealed (mseal(2)).
Status protect_each(const TracedThread& leader, const Scratch& scratch, const ForeignMemory& memory,
                    std::span<const ForeignRange> ranges, std::uint64_t protection) {
  constexpr std::size_t kInARow = 64;
  if (ranges.empty()) return {};
  DROVER_TRY(Injection injection, Injection::trapping(leader, scratch));
  while (!ranges.empty()) {
    std::vector<InjectedCall> calls;
    for (const ForeignRange& range : ranges.first(std::min(ranges.size(), kInARow)))
      calls.push_back(call_to_allow(range, protection));
    DROVER_TRY(const CallsMade made, injection.call_while_good(memory, calls));
    ranges = ranges.subspan(std::min(made.good + 1, calls.size()));
  }
  return injection.end();
}

}  // namespace

Status BarredMemory::bar(const TracedThread& leader, const Scratch& scratch,
                         const ForeignMemory& memory, std::vector<MemoryArea> areas,
                         const std::vector<ForeignRange>& but) {
  DROVER_TRY(const bool is_over, is_over_data_limit(memory.pid()));
  if (is_over) return {};
  std::erase_if(areas, [](const MemoryArea& area) {
    return !is_dropped(area) || area.flags.userfault || area.flags.sealed ||
           (area.protection & PROT_WRITE) == 0;
  });
  for (const ForeignRange& range : but) areas = without(std::move(areas), range);
  std::vector<ForeignRange> ranges;
  for (const MemoryArea& area : without(std::move(areas), scratch.range())) {
    ranges.push_back(area.range);
    barred_[area.protection].push_back(area.range);
  }
  return protect_each(leader, scratch, memory, ranges, PROT_NONE);
}

Status BarredMemory::bar_polled_rings(const HollowThread& leader, const ForeignMemory& memory,
                                      const std::vector<MemoryArea>& areas) {
  std::vector<InjectedCall> calls;
  for (const MemoryArea& ring : polled_rings(areas)) {
    if (ring.protection == PROT_NONE) continue;
    calls.push_back(call_to_allow(ring.range, PROT_NONE));
    barred_[ring.protection].push_back(ring.range);
  }
  if (calls.empty()) return {};
  return inject(leader, [&](Injection& injection) { return injection.call_all(memory, calls); });
}

Status BarredMemory::open(const TracedThread& leader, const Scratch& scratch,
                          const ForeignMemory& memory) {
  for (const auto& [protection, ranges] : std::exchange(barred_, {}))
    DROVER_CHECK(
        protect_each(leader, scratch, memory, ranges, static_cast<std::uint64_t>(protection)));
  return {};
}

std::vector<InjectedCall> BarredMemory::hold_until_filled(Layout& layout) {
  std::vector<InjectedCall> calls;
  for (Area& area : layout.areas) {
    if (area.kind != AreaKind::kContent || (area.flags & Area::kWasShared) != 0 ||
        std::erase(barred_[static_cast<int>(area.protection)], area.range) == 0)
      continue;
    calls.push_back(call_to_allow(area.range, std::exchange(area.protection, PROT_NONE)));
  }
  return calls;
}

int BarredMemory::protection_of(const MemoryArea& area) const {
  for (const auto& [protection, ranges] : barred_) {
    if (std::ranges::any_of(ranges, [&](ForeignRange r) { return r.contains(area.range.start); }))
      return protection;
  }
  return area.protection;
}

}  // namespace drover
