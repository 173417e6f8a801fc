#include "migrate/image/sent_pages.h"

#include <unistd.h>

#include <algorithm>
#include <array>

namespace drover {

Result<SentPages> SentPages::make() {
  SentPages sent;
  if (getentropy(sent.key_.data(), sent.key_.size()) != 0)
    return errno_error("generate a key for its pages");
  return sent;
}

Result<SentPages::Tags> SentPages::tags_of(ByteView pages) const {
  PageTagger tagger(key_);
  Tags tags(pages.size() / kPageSize);
  for (std::size_t page = 0; page < tags.size(); ++page) {
    DROVER_TRY(tags[page], tagger.tag_of(pages.subspan(page * kPageSize, kPageSize)));
  }
  return tags;
}

bool SentPages::note(ForeignAddress page, const PageTagger::Tag& tag) {
  const auto [known, is_new] = tags_.try_emplace(page.value(), tag);
  if (is_new) return false;
  const bool is_same = known->second == tag;
  known->second = tag;
  return is_same;
}

void SentPages::forget(ForeignRange range) {
  for (ForeignAddress at = range.start; at < range.end; at = at + kPageSize)
    tags_.erase(at.value());
}

// Each page of the sample stands for those up to the next one. Their distance is an odd number of
// pages, so that it does not keep step with the rows of an array.
Result<PageSet> SentPages::guess_changed(const PageSet& all, const PageSet& among,
                                         const ReadPages& read) const {
  constexpr std::uint64_t kSamples = 512;
  const std::uint64_t distance = (all.bytes() / kPageSize / kSamples | 1U) * kPageSize;
  PageTagger tagger(key_);
  std::array<std::byte, kPageSize> page{};
  const auto differs = [&](ForeignAddress at) -> Result<bool> {
    const auto sent = tags_.find(at.value());
    if (sent == tags_.end() || !among.contains({at, at + kPageSize})) return false;
    if (!read(at, page)) return true;
    DROVER_TRY(const PageTagger::Tag tag, tagger.tag_of(page));
    return tag != sent->second;
  };
  PageSet changed;
  bool has_changed = false;
  std::uint64_t to_next_sample = 0;
  for (ForeignRange rest : all.ranges()) {
    while (rest.start < rest.end) {
      if (to_next_sample == 0) {
        DROVER_TRY(has_changed, differs(rest.start));
        to_next_sample = distance;
      }
      const ForeignRange part{rest.start, rest.start + std::min(rest.size(), to_next_sample)};
      if (has_changed) changed.add(PageSet(among.within(part)));
      to_next_sample -= part.size();
      rest.start = part.end;
    }
  }
  return changed;
}

}  // namespace drover
