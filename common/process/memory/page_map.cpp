#include "common/process/memory/page_map.h"

#include <sys/ioctl.h>

#include <algorithm>

#include "common/keepalive.h"

namespace drover {

namespace {

// Bits of a classic pagemap entry.
constexpr std::uint64_t kEntryPresent = 1ull << 63;
constexpr std::uint64_t kEntrySwapped = 1ull << 62;
constexpr std::uint64_t kEntryFileOrShared = 1ull << 61;
constexpr std::uint64_t kEntryGuard = 1ull << 58;
constexpr std::uint64_t kEntryExclusive = 1ull << 56;
constexpr std::uint64_t kEntrySoftDirty = 1ull << 55;

bool has_own_content(std::uint64_t entry) {
  return (entry & (kEntryPresent | kEntrySwapped)) != 0 &&
         (entry & (kEntryFileOrShared | kEntryGuard)) == 0;
}

uapi::PageMapScan query_over(ForeignRange range) {
  uapi::PageMapScan query{};
  query.size = sizeof query;
  query.start = range.start.value();
  query.end = range.end.value();
  return query;
}

Status check_aligned(ForeignRange range) {
  if (range.start <= range.end && range.start.value() % kPageSize == 0 &&
      range.end.value() % kPageSize == 0) {
    return {};
  }
  return unexpected_state("pagemap: range is not page-aligned");
}

void append(std::vector<ForeignRange>& ranges, ForeignRange next) {
  if (!ranges.empty() && ranges.back().end == next.start) {
    ranges.back().end = next.end;
  } else {
    ranges.push_back(next);
  }
}

/// Whether the kernel knows the ioctl with these categories, asked over an empty range.
bool scan_knows(const OwnedFd& file, std::uint64_t categories) {
  uapi::PageRegion region;
  uapi::PageMapScan query = query_over({});
  query.vec = reinterpret_cast<std::uint64_t>(&region);
  query.vec_len = 1;
  query.category_anyof_mask = categories;
  query.return_mask = categories;
  return ioctl(file.get(), uapi::kPageMapScan, &query) >= 0;
}

}  // namespace

Result<PageMap> PageMap::over(OwnedFd pagemap) {
  const Backend backend =
      scan_knows(pagemap, uapi::kPageIsPresent) ? Backend::kScan : Backend::kClassic;
  return over(std::move(pagemap), backend);
}

Result<PageMap> PageMap::over(OwnedFd pagemap, Backend backend) {
  if (!pagemap) return unexpected_state("pagemap: no descriptor");
  if (backend == Backend::kScan && !scan_knows(pagemap, uapi::kPageIsPresent)) {
    return errno_error("pagemap: PAGEMAP_SCAN");
  }
  const bool knows_guards = scan_knows(pagemap, uapi::kPageIsGuard);
  return PageMap(std::move(pagemap), backend, knows_guards);
}

std::string_view PageMap::which() const {
  return backend_ == Backend::kScan ? "PAGEMAP_SCAN" : "pagemap entries";
}

Result<std::vector<ForeignRange>> PageMap::pages_with_own_content(ForeignRange range) const {
  DROVER_CHECK(check_aligned(range));
  if (backend_ == Backend::kClassic) {
    std::vector<ForeignRange> own;
    DROVER_CHECK(read_entries(range, [&](ForeignRange page, std::uint64_t entry) {
      if (has_own_content(entry)) append(own, page);
    }));
    return own;
  }
  uapi::PageMapScan query = query_of_anonymous(range);
  query.category_inverted = query.category_mask |= uapi::kPageIsFile;
  return scan(query);
}

Result<std::vector<ForeignRange>> PageMap::pages_with_others(ForeignRange range) const {
  std::vector<ForeignRange> shared;
  DROVER_CHECK(read_entries(range, [&](ForeignRange page, std::uint64_t entry) {
    if ((entry & (kEntryPresent | kEntryExclusive)) == kEntryPresent) append(shared, page);
  }));
  return shared;
}

Result<bool> PageMap::is_write_protectable(ForeignAddress page) const {
  uapi::PageMapScan query = query_over({page, page + kPageSize});
  query.category_mask = uapi::kPageIsWpAllowed;
  DROVER_TRY(const auto found, scan(query));
  return !found.empty();
}

Status PageMap::add_states_and_protect(ForeignRange range, PageStates& states) const {
  uapi::PageMapScan query = query_of_anonymous(range);
  query.flags = uapi::kScanProtectsMatching;
  query.return_mask = uapi::kPageIsWritten;
  return scan(query, [&](ForeignRange pages, std::uint64_t categories) {
    states.own.add(pages);
    if ((categories & uapi::kPageIsWritten) != 0) states.written.add(pages);
  });
}

Status PageMap::add_written(ForeignRange range, PageSet& written) const {
  uapi::PageMapScan query = query_of_anonymous(range);
  query.return_mask = uapi::kPageIsWritten;
  query.category_mask |= uapi::kPageIsWritten;
  return scan(query, [&](ForeignRange pages, std::uint64_t) { written.add(pages); });
}

Status PageMap::add_soft_dirty_states(ForeignRange range, PageStates& states) const {
  std::vector<ForeignRange> own;
  std::vector<ForeignRange> written;
  DROVER_CHECK(read_entries(range, [&](ForeignRange page, std::uint64_t entry) {
    if (!has_own_content(entry)) return;
    append(own, page);
    if ((entry & kEntrySoftDirty) != 0) append(written, page);
    if ((entry & (kEntryPresent | kEntryExclusive)) == kEntryPresent) states.shared.add(page);
  }));
  states.own.add(PageSet(own));
  states.written.add(PageSet(written));
  return {};
}

Result<std::vector<ForeignRange>> PageMap::guards(const PageSet& but) const {
  // Above that is only what a program asks for by address (x86_64/5level-paging.rst).
  constexpr ForeignAddress kEndOfMappings((1ULL << 47) - kPageSize);
  std::vector<ForeignRange> all;
  if (!knows_guards_) return all;
  for (const ForeignRange& range : but.gaps({ForeignAddress(), kEndOfMappings})) {
    uapi::PageMapScan query = query_over(range);
    query.category_mask = uapi::kPageIsGuard;
    DROVER_TRY(const auto found, scan(query));
    all.insert(all.end(), found.begin(), found.end());
  }
  return all;
}

// To ask whether a page is a file's takes five times as long as all the rest. Holes must not match:
// to protect them would make page tables.
uapi::PageMapScan PageMap::query_of_anonymous(ForeignRange range) const {
  uapi::PageMapScan query = query_over(range);
  query.category_anyof_mask = uapi::kPageIsPresent | uapi::kPageIsSwapped;
  query.category_mask = uapi::kPageIsPfnZero | (knows_guards_ ? uapi::kPageIsGuard : 0);
  query.category_inverted = query.category_mask;
  return query;
}

Result<std::vector<ForeignRange>> PageMap::scan(uapi::PageMapScan query) const {
  // Adjacent pages are one region only if they are equal in these.
  query.return_mask = query.category_mask & ~query.category_inverted;
  if (query.return_mask == 0) query.return_mask = query.category_anyof_mask;
  std::vector<ForeignRange> ranges;
  DROVER_CHECK(scan(query, [&](ForeignRange pages, std::uint64_t) { append(ranges, pages); }));
  return ranges;
}

template <class Take>
Status PageMap::scan(uapi::PageMapScan query, Take take) const {
  std::vector<uapi::PageRegion> regions(1024);
  query.vec = reinterpret_cast<std::uint64_t>(regions.data());
  query.vec_len = regions.size();
  while (query.start < query.end) {
    const int n = ioctl(file_.get(), uapi::kPageMapScan, &query);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error("pagemap: PAGEMAP_SCAN");
    keep_alive();
    for (const uapi::PageRegion& region : std::span(regions).first(static_cast<std::size_t>(n)))
      take({ForeignAddress(region.start), ForeignAddress(region.end)}, region.categories);
    if (static_cast<std::size_t>(n) < regions.size()) break;
    // The kernel fills the answer in batches. If the last one completes the walk, walk_end is still
    // where that batch began (do_pagemap_scan in fs/proc/task_mmu.c).
    query.start = std::max(query.walk_end, regions.back().end);
  }
  return {};
}

template <class Take>
Status PageMap::read_entries(ForeignRange range, Take take) const {
  std::vector<std::uint64_t> entries(std::min<std::uint64_t>(range.size() / kPageSize, 64 * 1024));
  ForeignAddress at = range.start;
  while (at < range.end) {
    const std::uint64_t pages =
        std::min<std::uint64_t>((range.end - at) / kPageSize, entries.size());
    const ssize_t n = pread(file_.get(), entries.data(), pages * sizeof(std::uint64_t),
                            static_cast<off_t>(at.value() / kPageSize * sizeof(std::uint64_t)));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error("pagemap: read");
    keep_alive();
    // Nothing more means the end of the address space (or of the process).
    if (n < static_cast<ssize_t>(sizeof(std::uint64_t))) break;
    const std::size_t got = static_cast<std::size_t>(n) / sizeof(std::uint64_t);
    for (std::size_t i = 0; i < got; ++i, at = at + kPageSize)
      take({at, at + kPageSize}, entries[i]);
  }
  return {};
}

}  // namespace drover
