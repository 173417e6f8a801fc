// Taking the image of a process at home: what it has mapped, what makes up its threads.
#pragma once

#include <algorithm>
#include <ctime>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <tuple>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/injection/scratch.h"
#include "common/process/memory/foreign_memory.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"
#include "common/process/memory/page_set.h"
#include "common/sha256.h"
#include "migrate/image/image.h"
#include "migrate/image/known_digests.h"
#include "migrate/image/mapped_file.h"
#include "migrate/image/settled_content.h"

namespace drover {

/// The same areas with `range` cut out of them: our own mapping is nobody's business, even
/// where the kernel has merged it with one of the program's.
std::vector<MemoryArea> without(std::vector<MemoryArea> areas, ForeignRange range);
/// The same for many ranges, in one pass over the areas.
std::vector<MemoryArea> without(std::vector<MemoryArea> areas, const PageSet& pages);

/// Those of `areas`, which are in order, that overlap `range`.
template <class Areas>
auto overlapping(Areas& areas, ForeignRange range) {
  const auto first = std::ranges::partition_point(
      areas, [&](const auto& area) { return area.range.end <= range.start; });
  const auto last = std::ranges::partition_point(
      first, areas.end(), [&](const auto& area) { return area.range.start < range.end; });
  return std::span(first, last);
}

/// How many areas a process that has `count` of them can be given besides, on any node. At
/// vm.max_map_count the kernel refuses to move, split and make mappings, and so to undo a move.
std::size_t room_for_areas(std::size_t count);

/// Shared writable memory that, unless it stays home, travels as a copy and is written back at
/// homecoming: what nobody else may have (shared_memory.h), and the counters of a Java machine
/// (exceptions::kJvmMovedCounters).
bool is_written_back(const MemoryArea& area);

/// Says in words why memory of this kind, or in so many areas, cannot move; or succeeds.
Status check_areas_can_move(const std::vector<MemoryArea>& areas);

/// The vDSO as the kernel made it, whatever a returning call has left in it.
Result<Bytes> read_vdso(const ForeignMemory& memory, ForeignRange vdso);

/// Whether the content of a file is no secret between users: it is root's, and world-readable.
bool may_be_read_by_all(const struct stat& file);

/// The contents of the file mappings of a process at home, numbered in the order in which they
/// were met, and among them its vDSO, for nodes that have another one. Lives as long as the process
/// is away: it tells at homecoming which mapping of the process each area of the body came from.
class HomeContents {
 public:
  /// From now on files whose digests are in `known`, which outlives this, are not read for them.
  void use(const KnownDigests& known) { known_ = &known; }

  /// Takes up the file mappings not met before, and those whose file has changed since; the process
  /// may be running. Gives the new ones, in order. They are read through the process's mappings,
  /// but where it may have written, from the file: that is what it finds again when it gives a page
  /// back (MADV_DONTNEED). If we cannot open the file, the content has holes there, of zeros.
  Result<std::vector<Content>> take_up(const std::vector<MemoryArea>& areas,
                                       const ForeignMemory& memory, const PageMap& pages,
                                       const std::function<void(const Content&)>& on_each = {});

  /// Of a mapping that is not taken up, of a file that has no lease: the process has not written to
  /// it, and does not change it meanwhile.
  PartDigest digest_of_unwritten(const MemoryArea& area, const ForeignMemory& memory) const;
  /// Whether the part is remembered to have this digest.
  bool is_known(const FilePart& part, const Sha256Digest& key) const;

  struct Place {
    std::uint32_t index = 0;
    std::uint64_t offset = 0;
  };
  /// Where in the contents a file mapping finds its bytes.
  std::optional<Place> find(const MemoryArea& area) const;

  /// Whether a content lacks pages of its file.
  bool has_holes(std::uint32_t index) const { return !sources_[index].holes.empty(); }

  /// The bytes of a content from `offset` on, into `into`.
  Status read(const ForeignMemory& memory, std::uint32_t index, std::uint64_t offset,
              std::span<std::byte> into) const;

  /// The same of a hollow process, in which neighbors may have got one protection and been joined.
  Status read_hollow(const ForeignMemory& memory, std::uint32_t index, std::uint64_t offset,
                     std::span<std::byte> into) const;
  /// Nothing if it is small, or only its digest can tell whether it is still what it was.
  std::optional<SettledContent> open_settled(pid_t pid, std::uint32_t index) const;
  /// The content is not what its digest says: `take_up` takes its mapping up anew.
  void forget(std::uint32_t index);
  /// The same for all of a file.
  void forget_file(std::uint64_t device, std::uint64_t inode);

  /// Pages that were the process's own when its content was read, so that the content does not
  /// hold what the file has there, and that are its own no longer: they are to be sent as well.
  std::vector<ForeignRange> holes_now_clean(const std::vector<MemoryArea>& areas,
                                            const PageMap& pages) const;
  const std::vector<Content>& all() const { return contents_; }
  /// The first one with this digest.
  std::optional<std::uint32_t> index_of(const Sha256Digest& key) const;

 private:
  /// The contents of a file by their offsets in it. None lies within another, so the last one that
  /// begins at or before an offset reaches furthest.
  using ByOffset = std::map<std::uint64_t, std::uint32_t>;
  struct FileContents {
    ByOffset whole;  // those without holes, which serve any mapping
    /// By the address that the start of the file has in the mapping that they were taken from.
    std::map<std::uint64_t, ByOffset> by_origin;
  };
  using FileId = std::tuple<std::uint64_t, std::uint64_t>;  // device, inode
  /// Where a content is read.
  struct Source {
    ForeignRange mapping;
    std::uint64_t file_offset = 0;
    std::uint64_t inode = 0;
    bool from_file = false;
    std::shared_ptr<const MappedFile> kept = {};  // if it could not be opened without its name
    std::vector<ForeignRange> holes = {};         // in order
    std::optional<FilePart> part = {};            // as the file was before it was read
    bool is_bypassed = false;                     // mapping_bypass.h

    static Result<Source> of(const MemoryArea& area, const ForeignMemory& memory,
                             const PageMap& pages, const std::function<bool()>& may_open);
    Status read(const ForeignMemory& memory, std::uint64_t offset, std::span<std::byte> into) const;
    void bypass_if_possible(pid_t pid, const KnownDigests* known,
                            const std::function<bool()>& may_open);
    bool ends_at(const ForeignMemory& memory, std::uint64_t offset) const;
  };
  PartDigest digest_of_area(const ForeignMemory& memory, Source& source,
                            const std::function<bool()>& may_open) const;
  std::optional<PartDigest> known_digest(pid_t pid, ForeignRange mapping, const FilePart& part,
                                         const std::function<bool()>& may_open) const;
  bool has_changed(std::uint32_t index, const std::optional<struct stat>& file,
                   const ForeignMemory& memory);
  void add(const Content& content, Source source);
  void enter(ByOffset& list, std::uint32_t index) const;
  std::optional<Place> find_in(const ByOffset& list, const MemoryArea& area) const;
  Result<ForeignRange> mapping_now(pid_t pid, std::uint32_t index) const;
  Result<Content> describe_vdso(const MemoryArea& area, const ForeignMemory& memory);

  const KnownDigests* known_ = nullptr;
  std::vector<Content> contents_;
  std::vector<Source> sources_;  // of each
  std::map<FileId, FileContents> by_file_;
  std::map<Sha256Digest, std::uint32_t> by_key_;
  mutable std::vector<MemoryArea> mappings_;  // as mapping_now() has last read them
  Bytes vdso_;
  std::uint32_t vdso_index_ = 0;
};

/// All but `brk`.
Result<MemoryFields> read_memory_fields(pid_t pid);
/// The pages of the program's arguments and environment: ps(1) reads them, so they stay.
ForeignRange argument_pages(const MemoryFields& memory);

/// Area::Flag bits of a mapping.
std::uint32_t area_flags(const MemoryArea& area);

/// The layout of a body that is to stand in for a process with these areas, scratch not among
/// them.
Result<Layout> layout_of(const std::vector<MemoryArea>& areas, const HomeContents& contents,
                         const Scratch& scratch);

/// What a frozen thread is, as far as it can be told without its help. To be called before
/// anything is injected: ends an active restartable sequence, and lets a thread that stopped
/// inside the vDSO go on to the first instruction outside.
Result<ThreadState> capture_thread(const TracedThread& thread, const ForeignMemory& memory,
                                   ForeignRange vdso);

/// What only the thread itself can tell: its exit notification and alternate stack.
Status complete_thread(Injection& injection, const ForeignMemory& memory, const Scratch& scratch,
                       ThreadState& thread);

/// The alternate signal stack alone.
Status read_alternate_stack(Injection& injection, const ForeignMemory& memory,
                            const Scratch& scratch, ThreadState& thread);

/// Signal actions, memory fields and clocks of a frozen process, by its leading thread.
Result<ProcessState> capture_process(pid_t pid, Injection& leader, const ForeignMemory& memory,
                                     const Scratch& scratch);

}  // namespace drover
