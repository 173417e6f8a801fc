// Where pre-copied pages wait for the image that they belong to: in the process that is to have
// them, but at other addresses, where nobody takes them for current and its layout does not matter
// yet. In the end mremap(2) moves whole page tables, in a time that hardly depends on their size.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_set.h"
#include "migrate/image/page_stream.h"
#include "migrate/image/pre_copy_messages.h"

namespace drover {

class Stage {
 public:
  /// Those of an area that have to be there before its pages are.
  static constexpr std::uint32_t kFlags = Area::kNoReserve | Area::kHugePage | Area::kNoHugePage;

  /// Programs have their memory at the ends of the address space: this is in the middle, and
  /// aligned as `range` is.
  static ForeignRange place_of(ForeignRange range);
  static bool has_place_for(ForeignRange range);

  /// In that process.
  explicit Stage(pid_t pid) : memory_(pid, {}) {}

  /// Takes a kRound. `borrow` is called if mappings have to change.
  using Borrow = std::function<Status(const std::function<Status(Injection&)>&)>;
  Status begin_round(Round round, const Borrow& borrow);
  /// Those of this round: where pages may go.
  const std::vector<Area>& areas() const { return areas_; }
  Status write(ForeignAddress at, ByteView pages);

  /// What is mapped for it, and of that what has been written; the latter at the pages' own
  /// addresses.
  std::vector<ForeignRange> places() const;
  const PageSet& filled() const { return filled_; }
  PageSet filled_places() const;
  bool is_mapped_for(ForeignRange range) const { return mapped_.overlaps(range); }
  /// Fails if it is in the way of the layout.
  Status check_clear_of(const Layout& layout) const;

  /// Gives the pages to the process, which has `areas` by now, and ends the stage. An area is
  /// replaced as a whole if it is plain and `may_replace` it; the pages of any other go to `copy`,
  /// in order. `injection` is by the scratch.
  using MayReplace = std::function<bool(const Area&)>;
  using Copy = std::function<Status(ForeignRange, const ReadPages&)>;
  Status put_in_place(Injection& injection, const ForeignMemory& memory,
                      const std::vector<Area>& areas, const MayReplace& may_replace,
                      const Copy& copy);
  /// The `copy` that hands all to `write`.
  static Copy copy_by(WritePages write);

 private:
  void add_calls_for(const Area& area, std::vector<InjectedCall>& calls);
  void add_calls_to_stage(Area area, ForeignRange part, std::vector<InjectedCall>& calls);
  Status copy_and_free(Injection& injection, const ForeignMemory& memory,
                       const std::vector<ForeignRange>& parts, const Copy& copy);
  void add_calls_to_purge(std::vector<InjectedCall>& calls);
  void add_calls_to_end(std::vector<InjectedCall>& calls);
  bool can_become(const Area& area, const std::vector<MemoryArea>& mappings) const;

  ForeignMemory memory_;
  std::vector<Area> areas_;
  // All at the pages' own addresses.
  PageSet mapped_;
  std::map<std::uint32_t, PageSet> mapped_with_;  // by their kFlags
  PageSet filled_;
  PageSet stale_;  // still there, but not of `filled_`
};

}  // namespace drover
