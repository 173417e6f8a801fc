// What a receiver has been sent of a process's memory, as a keyed hash of each page. It tells which
// pages have changed where the kernel does not, or not exactly.
#pragma once

#include <cstdint>
#include <unordered_map>
#include <vector>

#include "common/process/memory/page_set.h"
#include "migrate/image/page_stream.h"
#include "migrate/image/page_tagger.h"

namespace drover {

class SentPages {
 public:
  using Tags = std::vector<PageTagger::Tag>;

  static Result<SentPages> make();

  /// Gives one for each page. Several threads may call this at once.
  Result<Tags> tags_of(ByteView pages) const;
  /// The receiver gets the page with this tag. Returns whether it has that already.
  bool note(ForeignAddress page, const PageTagger::Tag& tag);
  /// The receiver has dropped these pages.
  void forget(ForeignRange range);

  /// Estimates which pages of `among` have changed since they were sent, from a sample of `all`.
  /// The same `all` gives the same sample, so that repeated guesses do not add up.
  Result<PageSet> guess_changed(const PageSet& all, const PageSet& among,
                                const ReadPages& read) const;

 private:
  SentPages() = default;

  PageTagger::Key key_{};
  std::unordered_map<std::uint64_t, PageTagger::Tag> tags_;  // by address
};

}  // namespace drover
