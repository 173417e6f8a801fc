#include "migrate/deputy/memory/forked_memory.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstring>
#include <ranges>
#include <utility>

#include "common/keepalive.h"
#include "common/process/injection/memory_calls.h"
#include "common/process/limits.h"
#include "migrate/deputy/memory/hollow_process.h"
#include "migrate/image/anonymous_neighbors.h"
#include "migrate/image/area_mapping.h"
#include "migrate/image/capture.h"
#include "migrate/image/stage.h"

namespace drover {
namespace {

/// Far from where kernels, loaders and runtimes map: what the program maps while away is to find
/// its room free.
constexpr ForeignRange kAside{ForeignAddress(0x2000'0000'0000), ForeignAddress(0x4000'0000'0000)};
/// An area that stays shared is filled by copying in the pause, which fewer bytes are not worth.
constexpr std::uint64_t kLeastSharedBytes = 1 << 20;
/// So much is copied rather than to risk a boundary in the middle of a mapping.
constexpr std::uint64_t kMostCopiedInDoubt = 16 << 20;

bool is_plain_private(const MemoryArea& area) {
  const AreaFlags& f = area.flags;
  return !area.special() && !area.shared && !f.grows_down && !f.locked && !f.hugetlb &&
         !f.droppable && area.protection_key == 0;
}

/// Of the pages that no file has.
std::uint64_t bytes_with_kin(const MemoryArea& area) {
  if (!area.file_backed()) return area.with_others;
  return area.not_of_file - std::min(area.not_of_file, area.written_alone);
}

bool is_mostly_of_kin(const MemoryArea& area) {
  const std::uint64_t all = area.file_backed() ? area.not_of_file : area.resident;
  return all > 0 && 2 * bytes_with_kin(area) >= all;
}

bool is_of_kin(const MemoryArea& area) {
  return is_plain_private(area) &&
         (is_mostly_of_kin(area) || bytes_with_kin(area) >= kLeastSharedBytes);
}

/// Behind all that is mapped there already.
ForeignAddress free_place(const auto& areas) {
  const auto there = overlapping(areas, kAside);
  return there.empty() ? kAside.start : there.back().range.end;
}

ForeignRange common_part(ForeignRange one, ForeignRange other) {
  return {std::max(one.start, other.start), std::min(one.end, other.end)};
}

InjectedCall call_to_move_and_grow(ForeignRange from, ForeignRange to) {
  return {"mremap",
          SYS_mremap,
          {from.start.value(), from.size(), to.size(), MREMAP_MAYMOVE | MREMAP_FIXED,
           to.start.value()}};
}

/// Makes what was moved to `place` one mapping with the area's protection; a writable area may have
/// been barred. The pieces of an area with a userfaultfd lose that only after each move, so they
/// arrive unmerged until a change of protection merges them (move_vma in mm/mremap.c). Before Linux
/// 6.17, mremap(2) could not move them back together.
Status restore_mapping(Injection& injection, const MemoryArea& area, ForeignRange place) {
  const auto protection = static_cast<std::uint64_t>(area.protection);
  if (area.flags.userfault) {
    const std::uint64_t first_piece = pieces_to_set_aside(area.range).front().size();
    DROVER_CHECK(injection.call(
        call_to_allow({place.start, place.start + first_piece}, protection ^ PROT_READ)));
  }
  if (area.flags.userfault || (protection & PROT_WRITE) != 0)
    DROVER_CHECK(injection.call(call_to_allow(place, protection)));
  return {};
}

/// A page that was mapped anew has begun as zeros.
bool has_word_in_common(ByteView page, ByteView old) {
  for (std::size_t at = 0; at < page.size(); at += sizeof(std::uint64_t)) {
    std::uint64_t word = 0;
    std::memcpy(&word, &page[at], sizeof word);
    if (word != 0 && std::memcmp(&word, &old[at], sizeof word) == 0) return true;
  }
  return false;
}

}  // namespace

std::vector<ForeignRange> shared_with_kin(const std::vector<MemoryArea>& areas) {
  std::vector<ForeignRange> shared;
  for (const MemoryArea& area : areas)
    if (is_of_kin(area)) shared.push_back(area.range);
  return shared;
}

Result<ForkedMemory> ForkedMemory::set_aside(Injection& injection, const ForeignMemory& memory,
                                             const PageMap& pages,
                                             const std::vector<MemoryArea>& areas, ForeignRange own,
                                             ForeignRange kept, const PageSet& staged) {
  ForkedMemory kin(memory);
  DROVER_TRY(const MemoryLimits limits, memory_limits_of(memory.pid()));
  if (limits.address_space.hard != Limit::kNone || limits.data.hard != Limit::kNone) return kin;
  kin.free_ = free_place(areas);
  // The other half is for what is pre-copied.
  const std::size_t room = room_for_areas(areas.size()) / 2;
  for (const MemoryArea& area : areas) {
    if (kin.parts_.size() == room) break;
    if (!is_of_kin(area) || !can_be_set_aside(area) || area.range.overlaps(own) ||
        area.range.overlaps(kept))
      continue;
    Part part{area, area.range, kin.free_, PageSet(area.range)};
    if (part.place().end > kAside.end || staged.overlaps(Stage::place_of(part.place()))) continue;
    const ForeignRange from =
        staged.contains(area.range) ? Stage::place_of(area.range) : area.range;
    if (area.file_backed()) {
      const auto written = pages.pages_with_own_content(area.range);
      if (!written) continue;
      part.own = PageSet(*written);
    }
    DROVER_TRY(const bool is_moved, move_pages_aside(injection, from, part.at));
    if (!is_moved) continue;  // it is dropped like all else
    DROVER_CHECK(restore_mapping(injection, area, part.place()));
    if (area.anonymous() && !is_mostly_of_kin(area))
      DROVER_CHECK(kin.drop_unshared(injection, pages, part));
    kin.free_ = part.place().end + kPageSize;  // apart, or two would be one
    kin.parts_.push_back(std::move(part));
  }
  return kin;
}

// The process has left in order to free its own pages, too.
Status ForkedMemory::drop_unshared(Injection& injection, const PageMap& pages,
                                   const Part& part) const {
  PageSet shared;
  DROVER_TRY(const auto present, pages.pages_with_own_content(part.place()));
  for (const ForeignRange& range : present) {
    DROVER_TRY(const auto some, pages.pages_with_others(range));
    shared.add(PageSet(some));
  }
  std::vector<InjectedCall> calls;
  for (const ForeignRange& range : shared.gaps(part.place()))
    calls.push_back(call_to_advise(range, MADV_DONTNEED));
  return injection.call_all(*memory_, calls);
}

std::vector<ForeignRange> ForkedMemory::places() const {
  std::vector<ForeignRange> all;
  for (const Part& part : parts_) all.push_back(part.place());
  return all;
}

bool ForkedMemory::has_part_in(ForeignRange range) const {
  return !overlapping(parts_, range).empty();
}

PageSet ForkedMemory::held_pages(const PageMap& pages) const {
  PageSet held;
  for (const Part& part : parts_) {
    const auto own = pages.pages_with_own_content(part.place());
    if (!own || part.was.file_backed()) continue;
    for (const ForeignRange& aside : *own) {
      const ForeignAddress start = part.range.start + (aside.start - part.at);
      held.add({start, start + aside.size()});
    }
  }
  return held;
}

Status ForkedMemory::read(ForeignAddress at, std::span<std::byte> into) const {
  for (const Part& part : overlapping(parts_, {at, at + into.size()})) {
    if (into.empty() || !part.range.contains(at)) continue;
    const auto some = into.first(std::min<std::uint64_t>(into.size(), part.range.end - at));
    DROVER_CHECK(memory_->read_unpinned(part.at + (at - part.range.start), some));
    at = at + some.size();
    into = into.subspan(some.size());
  }
  return into.empty() ? Status{} : unexpected_state("the pages are not held at home");
}

Status ForkedMemory::fit(Injection& injection, const std::vector<Area>& areas,
                         const SameBacking& same_backing, const BeforeDrop& before_drop) {
  std::vector<Part> fitting = parts_in(areas, same_backing);
  PageSet staying, unused(places());
  for (const Part& part : fitting) {
    staying.add(part.range);
    unused.remove(part.place());
  }
  if (before_drop) DROVER_CHECK(before_drop(staying));
  parts_ = std::move(fitting);
  for (const ForeignRange& place : unused.ranges()) DROVER_CHECK(unmap(injection, place));

  // What follows a part in its area may have been added to its mapping by mremap(2).
  free_ = std::max(free_, free_place(areas));
  for (auto part = parts_.begin(); part != parts_.end(); ++part) {
    ForeignAddress end = part->area.range.end;
    if (part + 1 != parts_.end()) end = std::min(end, part[1].range.start);
    if (end > part->range.end) DROVER_CHECK(grow(injection, *part, end));
  }
  return {};
}

/// The pieces of the parts that lie in one of the areas each.
std::vector<ForkedMemory::Part> ForkedMemory::parts_in(const std::vector<Area>& areas,
                                                       const SameBacking& same_backing) const {
  std::vector<Part> pieces;
  const std::size_t room = room_for_areas(areas.size()) / 2;
  for (const Part& part : parts_) {
    if (!overlapping(areas, part.place()).empty()) continue;
    for (const Area& area : overlapping(areas, part.range)) {
      const ForeignRange range = common_part(part.range, area.range);
      const bool is_plain =
          area.protection_key() == 0 && (area.flags & (Area::kWasShared | Area::kDroppable)) == 0;
      if (pieces.size() == room || !is_plain || !same_backing(range.start, part.was, area))
        continue;
      pieces.push_back(
          {part.was, range, part.place_of(range).start, PageSet(part.own.within(range)), area});
    }
  }
  return pieces;
}

/// Moves the part to a larger place. False if the kernel refuses that.
Result<bool> ForkedMemory::grow(Injection& injection, Part& part, ForeignAddress end) {
  const ForeignRange to{free_, free_ + (end - part.range.start)};
  if (to.end > kAside.end) return false;
  free_ = to.end + kPageSize;
  // Unlike mremap(2), this fails if anything else is there.
  constexpr std::uint64_t kReserve = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
  DROVER_TRY(const std::int64_t reserved,
             injection.raw(SYS_mmap, {to.start.value(), to.size(), PROT_NONE, kReserve, ~0ULL, 0}));
  if (reserved < 0) return false;
  DROVER_TRY(const std::int64_t moved,
             injection.raw(SYS_mremap, call_to_move_and_grow(part.place(), to).arguments));
  if (moved < 0) {
    DROVER_CHECK(unmap(injection, to));
    return false;
  }
  part.at = to.start;
  part.range.end = end;
  return true;
}

Status ForkedMemory::map_for_merging(Injection& injection, const std::vector<Area>& areas) const {
  if (parts_.empty()) return {};
  DROVER_TRY(const auto mappings, read_mappings(memory_->pid()));
  const auto is_new = [&](const Area& area) {
    const auto there = overlapping(mappings, area.range);
    return there.empty() || common_part(there.front().range, area.range) != area.range;
  };
  // A reservation is left out, or it would count against the commit limit.
  const auto takes_part = [&](const Area& area) {
    const bool is_used = (area.protection & PROT_WRITE) != 0 || (area.flags & Area::kCharged) != 0;
    return Stage::can_take(area) && is_used && area.protection_key() == 0 &&
           (is_new(area) || has_part_in(area.range));
  };
  const auto may_merge = [&](const Area& one, const Area& next) {
    return one.range.end == next.range.start && ((one.flags ^ next.flags) & Stage::kFlags) == 0 &&
           takes_part(one) && takes_part(next);
  };
  for (const auto& run : areas | std::views::chunk_by(may_merge)) {
    if (!takes_part(run.front()) || std::ranges::none_of(run, is_new)) continue;
    const ForeignRange all{run.front().range.start, run.back().range.end};
    std::vector<const Part*> firsts;  // of each area
    for (const Part& part : overlapping(parts_, all))
      if (firsts.empty() || firsts.back()->area != part.area) firsts.push_back(&part);
    for (std::size_t i = 0; i < firsts.size(); ++i) {
      const ForeignRange range{i == 0 ? all.start : firsts[i]->area.range.start,
                               i + 1 == firsts.size() ? all.end : firsts[i + 1]->area.range.start};
      DROVER_CHECK(map_around(injection, *firsts[i], range, areas));
    }
  }
  return {};
}

// A page of the part visits its own address and grows there. When it returns, MREMAP_DONTUNMAP
// leaves an empty mapping with the part's anon_vma and page offset. The memory below joins that
// mapping unless it is inherited; then a write gives it an anon_vma of its own.
Status ForkedMemory::map_around(Injection& injection, const Part& part, ForeignRange range,
                                const std::vector<Area>& areas) const {
  MemoryArea mapped = part.was;
  mapped.protection = PROT_READ | PROT_WRITE;
  const ForeignAddress start = part.range.start;
  const auto visit = call_to_move_and_grow({part.at, part.at + kPageSize}, {start, range.end});
  DROVER_TRY(const std::int64_t moved, injection.raw(SYS_mremap, visit.arguments));
  if (moved < 0) return {};
  DROVER_CHECK(injection.call(call_to_move({start, start + kPageSize}, part.at, MREMAP_DONTUNMAP)));
  DROVER_CHECK(injection.call(call_to_allow({start, range.end}, PROT_READ | PROT_WRITE)));
  if (range.start < start) {
    const Area below{.range = {range.start, start},
                     .protection = PROT_READ | PROT_WRITE,
                     .flags = area_flags(mapped)};
    DROVER_CHECK(unmap(injection, below.range));
    DROVER_CHECK(map_area(injection, below, -1));
    DROVER_CHECK(memory_->write_record(range.start, std::byte{0}));
    DROVER_CHECK(injection.call(call_to_advise(below.range, MADV_DONTNEED)));
  }
  for (const Area& area : overlapping(areas, range))
    DROVER_CHECK(change_area(injection, mapped, area));
  return {};
}

Status ForkedMemory::take(ForeignAddress at, ByteView pages, const WritePages& write) {
  while (!pages.empty()) {
    const auto next = std::ranges::partition_point(
        parts_, [&](const Part& part) { return part.range.end <= at; });
    const bool is_here = next != parts_.end() && next->range.contains(at);
    std::uint64_t size = pages.size();
    if (next != parts_.end()) {
      size = std::min(size, (is_here ? next->range.end : std::max(next->range.start, at)) - at);
    }
    DROVER_CHECK(is_here ? take_part(*next, at, pages.first(size)) : write(at, pages.first(size)));
    at = at + size;
    pages = pages.subspan(size);
  }
  return {};
}

// A page that is equal to the file's is written all the same, or it would change with the file.
Status ForkedMemory::take_part(Part& part, ForeignAddress at, ByteView pages) {
  const ForeignRange range{at, at + pages.size()};
  PageSet same;
  for (const ForeignRange& own : part.own.within(range)) {
    Bytes had(own.size());
    DROVER_CHECK(memory_->read_unpinned(part.place_of(own).start, had));
    for (ForeignAddress page = own.start; page < own.end; page = page + kPageSize) {
      const ByteView now = pages.subspan(page - at, kPageSize);
      const ByteView old = ByteView(had).subspan(page - own.start, kPageSize);
      if (std::memcmp(now.data(), old.data(), kPageSize) == 0) same.add({page, page + kPageSize});
      if (page < part.first_old.value_or(range.end) && has_word_in_common(now, old))
        part.note_old(page);
    }
  }
  part.taken.add(range);
  for (const ForeignRange& changed : same.gaps(range)) {
    part.changed.add(changed);
    DROVER_CHECK(memory_->write(part.place_of(changed).start,
                                pages.subspan(changed.start - at, changed.size())));
  }
  return {};
}

void ForkedMemory::keep(ForeignRange pages) {
  for (Part& part : overlapping(parts_, pages)) {
    const ForeignRange kept = common_part(part.range, pages);
    part.taken.add(kept);
    part.note_old(kept.start);
  }
}

Status ForkedMemory::put_back(Injection& injection, const WritePages& write) {
  std::vector<Part> staying;
  for (Part& part : std::exchange(parts_, {})) {
    // The pages below the inherited mapping go to the one before it.
    if (const ForeignAddress start = inherited_from(part); start > part.range.start) {
      bool is_grown = false;
      if (!staying.empty() && staying.back().range.end == part.range.start) {
        DROVER_TRY(is_grown, grow(injection, staying.back(), start));
      }
      const WritePages write_below = [&](ForeignAddress at, ByteView pages) {
        return is_grown ? take_part(staying.back(), at, pages) : write(at, pages);
      };
      DROVER_CHECK(copy_out(injection, part, start, write_below));
      part.at = part.at + (start - part.range.start);
      part.range.start = start;
    }
    if (part.range.size() > 0) staying.push_back(std::move(part));
  }
  for (const Part& part : staying) DROVER_CHECK(move_into_place(injection, part));
  return {};
}

/// Where the mapping that the process has left with begins now. A boundary anywhere else in the
/// area could make mremap(2) fail with EFAULT. The program may have unmapped the first pages of the
/// part, and mapped them anew together with those below; only their content tells.
ForeignAddress ForkedMemory::inherited_from(const Part& part) {
  const ForeignAddress start = part.range.start;
  if (start == part.area.range.start || part.first_old == start || part.was.file_backed())
    return start;
  const bool shares_much = part.taken.bytes() - part.changed.bytes() > kMostCopiedInDoubt;
  return shares_much ? part.first_old.value_or(part.range.end) : part.range.end;
}

/// Hands `write` the pages of the part below `end`, and unmaps them. It goes piece by piece, since
/// there may be no room to have them twice.
Status ForkedMemory::copy_out(Injection& injection, const Part& part, ForeignAddress end,
                              const WritePages& write) const {
  Bytes pages;
  for (const ForeignRange& range : part.taken.within({part.range.start, end})) {
    for (ForeignAddress at = range.start; at < range.end; at = at + pages.size(), keep_alive()) {
      pages.resize(std::min(kPagesAtOnce, range.end - at));
      const ForeignRange place = part.place_of({at, at + pages.size()});
      DROVER_CHECK(memory_->read_unpinned(place.start, pages));
      DROVER_CHECK(injection.call(call_to_advise(place, MADV_DONTNEED)));
      DROVER_CHECK(write(at, pages));
    }
  }
  return unmap(injection, part.place_of({part.range.start, end}));
}

// What did not come home the program has not any more. The part is complete before it is moved, so
// no other process sees it otherwise.
Status ForkedMemory::move_into_place(Injection& injection, const Part& part) const {
  std::vector<InjectedCall> calls;
  for (const ForeignRange& range : part.taken.gaps(part.range))
    calls.push_back(call_to_advise(part.place_of(range), MADV_DONTNEED));
  DROVER_CHECK(injection.call_all(*memory_, calls));
  Area aside = part.area;
  aside.range = part.place();
  DROVER_CHECK(change_area(injection, part.was, aside));
  DROVER_CHECK(injection.call(call_to_move(part.place(), part.range.start)));
  return {};
}

// The next attempt needs the first old page again, for `inherited_from`.
Status ForkedMemory::drop_changes(Injection& injection) {
  std::vector<InjectedCall> calls;
  for (Part& part : parts_) {
    if (part.first_old) part.changed.remove({*part.first_old, *part.first_old + kPageSize});
    for (const ForeignRange& range : std::exchange(part.changed, {}).ranges()) {
      part.own.remove(range);
      calls.push_back(call_to_advise(part.place_of(range), MADV_DONTNEED));
    }
  }
  if (calls.empty()) return {};
  return injection.call_all(*memory_, calls);
}

}  // namespace drover
