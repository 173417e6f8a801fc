#include "migrate/image/guard_regions.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

namespace drover {
namespace {

Status advise_each(Injection& injection, const std::vector<ForeignRange>& ranges,
                   std::uint64_t advice) {
  for (const ForeignRange& range : ranges) {
    DROVER_CHECK(injection.call("madvise for a guard region", SYS_madvise,
                                {range.start.value(), range.size(), advice}));
  }
  return {};
}

/// Whether an area without smaps' flag "gu" has none (filesystems/proc.rst; since Linux 6.19).
bool smaps_tells_of_guards() {
  void* const page = mmap(nullptr, kPageSize, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (page == MAP_FAILED) return false;
  madvise(page, kPageSize, kMadvGuardInstall);
  const auto own = read_memory_areas(getpid());
  munmap(page, kPageSize);
  return own && std::ranges::any_of(*own, [](const MemoryArea& a) { return a.flags.guarded; });
}

/// Where it pays not to look: that takes 3 ms for a gigabyte.
PageSet large_without_guards(const std::vector<MemoryArea>& areas) {
  constexpr std::uint64_t kLarge = 64 << 20;
  PageSet large;
  for (const MemoryArea& area : areas)
    if (area.resident >= kLarge && !area.flags.guarded) large.add(area.range);
  return large.empty() || smaps_tells_of_guards() ? large : PageSet();
}

}  // namespace

Status note_guards(const PageMap& pages, const std::vector<MemoryArea>& areas, Layout& layout) {
  DROVER_TRY(const auto guards, pages.guards(large_without_guards(areas)));
  for (const ForeignRange& guard : guards) {
    auto area = std::ranges::partition_point(
        layout.areas, [&](const Area& a) { return a.range.end <= guard.start; });
    for (; area != layout.areas.end() && area->range.overlaps(guard); ++area) {
      if (!area->may_have_guards())
        return unmovable("it has guard regions in a file or in shared memory");
      layout.guards.push_back(
          {std::max(guard.start, area->range.start), std::min(guard.end, area->range.end)});
    }
  }
  if (layout.guards.size() > kMaxGuards) return unmovable("it has too many guard regions");
  return {};
}

Status install_guards(Injection& injection, const PageMap& pages,
                      const std::vector<ForeignRange>& guards) {
  if (!guards.empty() && !pages.knows_guards())
    return refusal("it has guard regions, which require Linux 6.16 on the node");
  return advise_each(injection, guards, kMadvGuardInstall);
}

Status remove_guards(Injection& injection, const PageMap& pages, const PageSet& but) {
  DROVER_TRY(const auto guards, pages.guards(but));
  return advise_each(injection, guards, kMadvGuardRemove);
}

}  // namespace drover
