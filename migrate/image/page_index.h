// Where pages of a process stand in a file that has them in the order of their addresses.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "common/process/memory/page_set.h"
#include "common/wire.h"

namespace drover {

class PageIndex {
 public:
  /// So many fit into a frame.
  static constexpr std::size_t kMostRuns = 1 << 18;

  /// Pages that follow each other, in the process and in the file.
  struct Run {
    ForeignRange range;
    std::uint64_t offset = 0;
  };

  /// Whether `append` takes these pages: they lie behind all others, and a run is left for them.
  bool can_append(ForeignRange pages) const;
  /// Offsets are congruent to their addresses modulo `alignment`, a power of two.
  void append(ForeignRange pages, std::uint64_t alignment = kPageSize);

  /// Nothing unless it has all of them.
  std::optional<std::uint64_t> offset_of(ForeignRange pages) const;
  std::span<const Run> runs() const { return runs_; }
  PageSet pages() const;
  /// The offset behind its last page.
  std::uint64_t end() const;

  void encode(WireWriter& out) const;
  static Result<PageIndex> decode(WireReader& in);

 private:
  std::vector<Run> runs_;  // no two touch
};

}  // namespace drover
