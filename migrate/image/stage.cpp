#include "migrate/image/stage.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <utility>

#include "common/keepalive.h"
#include "common/process/injection/memory_calls.h"
#include "migrate/image/area_mapping.h"

namespace drover {
namespace {

constexpr std::uint64_t kHalfOfAddresses = std::uint64_t{1} << 46;
/// Less than this is not worth a thread of the process before the end.
constexpr std::uint64_t kMostStaleBytes = 64 << 20;

/// Ranges of a set may have grown together across the middle.
std::vector<ForeignRange> places_of(const PageSet& pages) {
  constexpr ForeignAddress kMiddle(kHalfOfAddresses);
  std::vector<ForeignRange> places;
  for (const ForeignRange half : {ForeignRange{ForeignAddress(), kMiddle},
                                  ForeignRange{kMiddle, kMiddle + kHalfOfAddresses}}) {
    for (const ForeignRange& range : pages.within(half)) places.push_back(Stage::place_of(range));
  }
  return places;
}

}  // namespace

ForeignRange Stage::place_of(ForeignRange range) {
  const ForeignAddress start(range.start.value() ^ kHalfOfAddresses);
  return {start, start + range.size()};
}

// The lowest and the highest addresses cannot be mapped.
bool Stage::has_place_for(ForeignRange range) {
  constexpr std::uint64_t kEdge = std::uint64_t{1} << 30;
  return is_page_range(range) && range.end.value() <= 2 * kHalfOfAddresses &&
         !range.overlaps(
             {ForeignAddress(kHalfOfAddresses - kEdge), ForeignAddress(kHalfOfAddresses + kEdge)});
}

Status Stage::begin_round(Round round, const Borrow& borrow) {
  for (const ForeignRange& range : round.stale) {
    for (const ForeignRange& part : filled_.within(range)) stale_.add(part);
    filled_.remove(range);
  }
  areas_ = std::move(round.areas);
  std::vector<InjectedCall> calls;
  if (areas_.empty()) add_calls_to_end(calls);
  if (stale_.bytes() > kMostStaleBytes) add_calls_to_purge(calls);
  for (Area& area : areas_) {
    area.protection = PROT_READ | PROT_WRITE;
    add_calls_for(area, calls);
  }
  if (calls.empty()) return {};
  return borrow([&](Injection& injection) -> Status {
    for (const InjectedCall& call : calls) {
      DROVER_CHECK(injection.call(call));
      const ForeignAddress start(call.arguments[0]);
      const ForeignRange place{start, start + call.arguments[1]};
      if (call.number == SYS_mmap) mapped_.add(place_of(place));
      if (call.number == SYS_munmap) mapped_.remove(place_of(place));
      keep_alive();
    }
    return {};
  });
}

// What is mapped beside a part with the same flags joins it.
void Stage::add_calls_for(const Area& area, std::vector<InjectedCall>& calls) {
  for (const ForeignRange& missing : mapped_with_[area.flags].gaps(area.range)) {
    if (filled_.overlaps(missing)) {  // its flags have changed: it will be copied
      for (const ForeignRange& part : mapped_.gaps(missing)) add_calls_to_stage(area, part, calls);
      continue;
    }
    for (const ForeignRange& part : mapped_.within(missing))
      calls.push_back(call_to_unmap(place_of(part)));
    for (auto& [flags, pages] : mapped_with_) pages.remove(missing);
    stale_.remove(missing);
    add_calls_to_stage(area, missing, calls);
  }
}

void Stage::add_calls_to_stage(Area area, ForeignRange part, std::vector<InjectedCall>& calls) {
  mapped_with_[area.flags].add(part);
  area.range = place_of(part);
  add_calls_to_map(area, -1, calls);
}

void Stage::add_calls_to_purge(std::vector<InjectedCall>& calls) {
  for (const ForeignRange& place : places_of(std::exchange(stale_, {})))
    calls.push_back(call_to_advise(place, MADV_DONTNEED));
}

void Stage::add_calls_to_end(std::vector<InjectedCall>& calls) {
  for (const ForeignRange& place : places()) calls.push_back(call_to_unmap(place));
  mapped_with_.clear();
  filled_ = stale_ = {};
}

Status Stage::write(ForeignAddress at, ByteView pages) {
  const ForeignRange range{at, at + pages.size()};
  if (!mapped_.contains(range)) return malformed("pages: outside the process's memory");
  filled_.add(range);
  stale_.remove(range);
  return memory_.write(place_of(range).start, pages);
}

std::vector<ForeignRange> Stage::places() const { return places_of(mapped_); }

PageSet Stage::filled_places() const { return PageSet(places_of(filled_)); }

Status Stage::check_clear_of(const Layout& layout) const {
  const PageSet taken(places());
  const auto is_in_the_way = [&](const auto& area) { return taken.overlaps(area.range); };
  if (taken.overlaps(layout.scratch) || std::ranges::any_of(layout.areas, is_in_the_way) ||
      std::ranges::any_of(layout.specials, is_in_the_way))
    return malformed("layout: overlaps the pre-copied pages");
  return {};
}

Status Stage::put_in_place(Injection& injection, const ForeignMemory& memory,
                           const std::vector<Area>& areas, const MayReplace& may_replace,
                           const Copy& copy) {
  if (mapped_.empty()) return {};
  DROVER_TRY(const auto mappings, read_mappings(memory_.pid()));
  std::vector<ForeignRange> to_copy;
  std::vector<InjectedCall> calls;
  add_calls_to_purge(calls);
  for (const Area& area : areas) {
    if (!filled_.overlaps(area.range)) continue;
    if (!can_become(area, mappings) || !may_replace(area)) {
      for (const ForeignRange& part : filled_.within(area.range)) to_copy.push_back(part);
      continue;
    }
    calls.push_back(call_to_move(place_of(area.range), area.range.start));
    add_calls_to_change_plain(area, area.flags & kFlags, calls);
  }
  DROVER_CHECK(copy_and_free(injection, memory, to_copy, copy));
  add_calls_to_end(calls);
  DROVER_CHECK(injection.call_all(memory, calls));
  mapped_ = {};
  return {};
}

// Piece by piece: there may be no room to have them twice.
Status Stage::copy_and_free(Injection& injection, const ForeignMemory& memory,
                            const std::vector<ForeignRange>& parts, const Copy& copy) {
  constexpr std::uint64_t kMostTwice = 2 << 20;
  const ReadPages read = [this](ForeignAddress at, std::span<std::byte> into) {
    return memory_.read(place_of({at, at + into.size()}).start, into);
  };
  std::vector<InjectedCall> frees;
  std::uint64_t twice = 0;
  for (ForeignRange rest : parts) {
    while (rest.start < rest.end) {
      const ForeignRange piece{rest.start, rest.start + std::min(rest.size(), kMostTwice - twice)};
      rest.start = piece.end;
      DROVER_CHECK(copy(piece, read));
      frees.push_back(call_to_advise(place_of(piece), MADV_DONTNEED));
      twice += piece.size();
      if (twice < kMostTwice) continue;
      DROVER_CHECK(injection.call_all(memory, frees));
      frees.clear();
      twice = 0;
    }
  }
  return {};
}

// An area has to stay one mapping: calls such as mremap(2) refuse a range that two share.
bool Stage::can_become(const Area& area, const std::vector<MemoryArea>& mappings) const {
  constexpr std::uint32_t kAdvised = Area::kDontFork | Area::kWipeOnFork | Area::kDontDump;
  const auto alike = mapped_with_.find(area.flags & ~kAdvised);
  if (area.kind != AreaKind::kAnonymous || alike == mapped_with_.end() ||
      !alike->second.contains(area.range))
    return false;
  const ForeignRange place = place_of(area.range);
  const auto mapping = std::ranges::partition_point(
      mappings, [&](const MemoryArea& m) { return m.range.end <= place.start; });
  return mapping != mappings.end() && place.end <= mapping->range.end;
}

Stage::Copy Stage::copy_by(WritePages write) {
  return [write = std::move(write)](ForeignRange range, const ReadPages& read) -> Status {
    Bytes buffer(std::min(kPagesAtOnce, range.size()));
    for (ForeignAddress at = range.start; at < range.end; at = at + buffer.size()) {
      const auto piece = std::span(buffer).first(std::min(buffer.size(), range.end - at));
      DROVER_CHECK(read(at, piece));
      DROVER_CHECK(write(at, piece));
      keep_alive();
    }
    return {};
  };
}

}  // namespace drover
