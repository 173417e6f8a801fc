#include "common/process/memory/page_set.h"

#include <algorithm>
#include <iterator>

namespace drover {

PageSet::PageSet(std::span<const ForeignRange> ranges) {
  for (const ForeignRange& range : ranges) add(range);
}

void PageSet::add(ForeignRange range) {
  if (range.start >= range.end) return;
  // Most come in order.
  const bool is_last = ends_.empty() || ends_.rbegin()->second <= range.start;
  if (!is_last) remove(range);
  bytes_ += range.size();
  auto next = is_last ? ends_.end() : ends_.lower_bound(range.start);
  if (next != ends_.end() && next->first == range.end) {
    range.end = next->second;
    next = ends_.erase(next);
  }
  if (next != ends_.begin() && std::prev(next)->second == range.start)
    std::prev(next)->second = range.end;
  else
    ends_.emplace_hint(next, range.start, range.end);
}

void PageSet::add(const PageSet& other) {
  for (const auto& [start, end] : other.ends_) add({start, end});
}

void PageSet::remove(ForeignRange range) {
  if (range.start >= range.end) return;
  auto at = ends_.upper_bound(range.start);
  if (at != ends_.begin() && std::prev(at)->second > range.start) --at;
  while (at != ends_.end() && at->first < range.end) {
    const auto [start, end] = *at;
    if (start < range.start)
      (at++)->second = range.start;
    else
      at = ends_.erase(at);
    bytes_ -= std::min(end, range.end) - std::max(start, range.start);
    if (range.end < end) ends_.emplace_hint(at, range.end, end);
  }
}

void PageSet::remove(const PageSet& other) {
  for (const auto& [start, end] : other.ends_) remove({start, end});
}

PageSet operator-(const PageSet& from, const PageSet& other) {
  PageSet rest;
  auto cut = other.ends_.begin();
  for (const auto& [first, end] : from.ends_) {
    ForeignAddress start = first;
    for (; cut != other.ends_.end() && cut->first < end; ++cut) {
      rest.add({start, cut->first});
      start = std::max(start, cut->second);
      if (cut->second > end) break;
    }
    rest.add({start, end});
  }
  return rest;
}

bool PageSet::contains(ForeignRange range) const {
  const auto at = first_ending_above(range.start);
  return at != ends_.end() && at->first <= range.start && range.end <= at->second;
}

bool PageSet::overlaps(ForeignRange range) const {
  const auto at = first_ending_above(range.start);
  return at != ends_.end() && at->first < range.end;
}

std::vector<ForeignRange> PageSet::within(ForeignRange range) const {
  std::vector<ForeignRange> parts;
  for (auto at = first_ending_above(range.start); at != ends_.end() && at->first < range.end; ++at)
    parts.push_back({std::max(at->first, range.start), std::min(at->second, range.end)});
  return parts;
}

std::vector<ForeignRange> PageSet::gaps(ForeignRange range) const {
  std::vector<ForeignRange> parts;
  ForeignAddress at = range.start;
  for (const ForeignRange& part : within(range)) {
    if (at < part.start) parts.push_back({at, part.start});
    at = part.end;
  }
  if (at < range.end) parts.push_back({at, range.end});
  return parts;
}

std::vector<ForeignRange> PageSet::ranges() const {
  std::vector<ForeignRange> all;
  all.reserve(ends_.size());
  for (const auto& [start, end] : ends_) all.push_back({start, end});
  return all;
}

PageSet::Ends::const_iterator PageSet::first_ending_above(ForeignAddress address) const {
  const auto next = ends_.upper_bound(address);
  return next != ends_.begin() && std::prev(next)->second > address ? std::prev(next) : next;
}

}  // namespace drover
