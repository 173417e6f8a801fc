#include "migrate/image/late_writes.h"

#include <algorithm>
#include <functional>
#include <string_view>

namespace drover {
namespace {

// Whoever could make two pages collide may write to the process anyway.
std::size_t hash_of_first_page(ByteView pages) {
  return std::hash<std::string_view>()({reinterpret_cast<const char*>(pages.data()), kPageSize});
}

}  // namespace

void LateWrites::note(ForeignAddress at, ByteView pages, Clock::time_point protected_at) {
  if (Clock::now() - protected_at >= kLongestStall) return forget({at, at + pages.size()});
  for (std::uint64_t offset = 0; offset < pages.size(); offset += kPageSize)
    pages_[at + offset] = {hash_of_first_page(pages.subspan(offset)), protected_at};
}

void LateWrites::forget(ForeignRange range) {
  pages_.erase(pages_.lower_bound(range.start), pages_.lower_bound(range.end));
}

PageSet LateWrites::take_changed(const PageSet& among, Clock::time_point until,
                                 const ReadPages& read) {
  PageSet due;
  for (const auto& [at, page] : pages_) {
    const ForeignRange range{at, at + kPageSize};
    if (page.protected_at < until && among.contains(range)) due.add(range);
  }
  PageSet changed;
  Bytes piece(kPagesAtOnce);
  for (const ForeignRange& range : due.ranges()) {
    for (ForeignAddress at = range.start; at < range.end;) {
      auto pages = std::span(piece).first(std::min(kPagesAtOnce, range.end - at));
      const bool is_read = read(at, pages).ok();
      for (; !pages.empty(); pages = pages.subspan(kPageSize), at = at + kPageSize) {
        if (!is_read || hash_of_first_page(pages) != pages_[at].hash)
          changed.add({at, at + kPageSize});
      }
    }
  }
  std::erase_if(pages_, [&](const auto& entry) { return entry.second.protected_at < until; });
  return changed;
}

}  // namespace drover
