// Memory that a process still shares with its parent or children since a fork (copy-on-write). To
// drop it when the process leaves would gain nothing, for they have it; and at homecoming it would
// be a copy of its own. So it is set aside in P, where nobody comes upon it. What comes home
// unchanged leaves its page as it is.
#pragma once

#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"
#include "migrate/image/image.h"
#include "migrate/image/page_stream.h"

namespace drover {

/// The areas of which most is shared so; of a private mapping of a file, most of what was written.
/// Only ForeignMemory::read_unpinned leaves that as it is.
std::vector<ForeignRange> shared_with_kin(const std::vector<MemoryArea>& areas);

class ForkedMemory {
 public:
  ForkedMemory() = default;

  /// Sets aside the areas of which most is shared so: what is left in their places is empty
  /// (mremap(2), MREMAP_DONTUNMAP). None of `kept` or of our own. Not of a process whose address
  /// space is limited. The pages of the areas in `staged` are at their Stage::place_of.
  static Result<ForkedMemory> set_aside(Injection& injection, const ForeignMemory& memory,
                                        const PageMap& pages, const std::vector<MemoryArea>& areas,
                                        ForeignRange own, ForeignRange kept,
                                        const PageSet& staged = {});

  /// Where it is now: nothing else is to be done with that.
  std::vector<ForeignRange> places() const;

  bool has_part_in(ForeignRange range) const;
  bool has_all_of(ForeignRange range) const;
  /// The pages that are aside and no file's, and their bytes: by where they belong.
  PageSet held_pages(const PageMap& pages) const;
  Status read(ForeignAddress at, std::span<std::byte> into) const;

  /// P has these areas again. Keeps what is of use to them.
  using SameBacking = std::function<bool(const MemoryArea&, const Area&)>;
  Status fit(Injection& injection, const std::vector<Area>& areas, const SameBacking& same_backing);
  /// Takes pages that come home; hands `write` what is not as it was.
  Status take(ForeignAddress at, ByteView pages, const WritePages& write);
  /// Instead: they come home as they are. It `has_all_of` them.
  void keep(ForeignRange pages);
  /// Puts it in its place, with all that has been taken. Nothing is aside any more.
  Status put_back(Injection& injection);

 private:
  struct Part {
    MemoryArea was;
    ForeignRange range;   // where it belongs
    ForeignAddress at{};  // where it is
    Area area;            // that it is to be, once that is known
    std::vector<ForeignRange> taken;
    std::vector<ForeignRange> own;  // where it belongs: the pages that are not a file's

    ForeignRange place() const { return {at, at + range.size()}; }
  };
  explicit ForkedMemory(const ForeignMemory& memory) : memory_(&memory) {}
  static void note_taken(Part& part, ForeignRange pages);
  Status take_part(Part& part, ForeignAddress at, ByteView pages, const WritePages& write);
  static Status empty_rest(Injection& injection, const ForeignMemory& memory, const Part& part);

  const ForeignMemory* memory_ = nullptr;
  std::vector<Part> parts_;  // in order
};

}  // namespace drover
