#include "migrate/image/page_index.h"

#include <algorithm>

#include "migrate/image/image.h"

namespace drover {

bool PageIndex::can_append(ForeignRange pages) const {
  if (!is_page_range(pages)) return false;
  if (runs_.empty() || runs_.back().range.end == pages.start) return true;
  return runs_.back().range.end < pages.start && runs_.size() < kMostRuns;
}

void PageIndex::append(ForeignRange pages, std::uint64_t alignment) {
  if (!runs_.empty() && runs_.back().range.end == pages.start)
    runs_.back().range.end = pages.end;
  else
    runs_.push_back({pages, end() + (pages.start.value() - end()) % alignment});
}

std::optional<std::uint64_t> PageIndex::offset_of(ForeignRange pages) const {
  const auto run = std::ranges::partition_point(
      runs_, [&](const Run& one) { return one.range.end <= pages.start; });
  if (run == runs_.end() || pages.start < run->range.start || run->range.end < pages.end)
    return std::nullopt;
  return run->offset + (pages.start - run->range.start);
}

PageSet PageIndex::pages() const {
  PageSet all;
  for (const Run& run : runs_) all.add(run.range);
  return all;
}

std::uint64_t PageIndex::end() const {
  return runs_.empty() ? 0 : runs_.back().offset + runs_.back().range.size();
}

void PageIndex::encode(WireWriter& out) const {
  out.number(static_cast<std::uint32_t>(runs_.size()));
  for (const Run& run : runs_) out.record(run);
}

Result<PageIndex> PageIndex::decode(WireReader& in) {
  constexpr std::uint64_t kHighestOffset = std::uint64_t{1} << 60;
  PageIndex index;
  for (std::uint32_t left = in.count(sizeof(Run)); left > 0; --left) {
    const auto run = in.record<Run>();
    const bool touches = !index.runs_.empty() && index.runs_.back().range.end == run.range.start;
    if (touches || !index.can_append(run.range) || run.offset < index.end() ||
        run.offset > kHighestOffset || run.offset % kPageSize != 0)
      return malformed("index of pages: invalid range");
    index.runs_.push_back(run);
  }
  return index;
}

}  // namespace drover
