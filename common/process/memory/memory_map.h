// What a process has mapped: the lines of /proc/PID/maps and /proc/PID/smaps as values.
// The formats are those of proc(5), "/proc/pid/maps" and "/proc/pid/smaps" (VmFlags).
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/foreign_address.h"
#include "common/kernel_file.h"
#include "common/result.h"

namespace drover {

/// What smaps' VmFlags line says of an area. Two-letter names are the kernel's.
struct AreaFlags {
  bool may_read = false;       ///< mr
  bool may_write = false;      ///< mw: mprotect may make it writable
  bool may_exec = false;       ///< me
  bool may_share = false;      ///< ms
  bool grows_down = false;     ///< gd: MAP_GROWSDOWN, the main stack
  bool dont_fork = false;      ///< dc: MADV_DONTFORK
  bool dont_expand = false;    ///< de
  bool dont_dump = false;      ///< dd: MADV_DONTDUMP
  bool wipe_on_fork = false;   ///< wf: MADV_WIPEONFORK
  bool huge = false;           ///< hg: MADV_HUGEPAGE
  bool no_huge = false;        ///< nh: MADV_NOHUGEPAGE
  bool mergeable = false;      ///< mg: MADV_MERGEABLE
  bool sequential = false;     ///< sr: MADV_SEQUENTIAL
  bool random = false;         ///< rr: MADV_RANDOM
  bool locked = false;         ///< lo: mlock
  bool lock_on_fault = false;  ///< lf: MLOCK_ONFAULT
  bool no_reserve = false;     ///< nr: MAP_NORESERVE
  bool account = false;        ///< ac: counted against the commit limit
  bool sync_fault = false;     ///< sf: MAP_SYNC
  bool hugetlb = false;        ///< ht: pages of a hugetlbfs
  bool pfn_map = false;        ///< pf: raw page frames of a device
  bool mixed_map = false;      ///< mm: page frames and pages of a device
  bool io = false;             ///< io: device memory
  bool shadow_stack = false;   ///< ss
  bool userfault = false;      ///< um, uw or ui: some userfaultfd watches it
  bool droppable = false;      ///< dp: MAP_DROPPABLE
  bool sealed = false;         ///< sl: mseal
  bool guarded = false;        ///< gu: may have guard pages (newer kernels only; see PageMap)
  /// Flags this code does not know, as printed, separated by spaces. Whoever moves a process
  /// decides whether it dares to.
  std::string unknown;

  bool operator==(const AreaFlags&) const = default;
};

/// One mapping (VMA) of a process.
struct MemoryArea {
  ForeignRange range;
  int protection = 0;  ///< PROT_READ | PROT_WRITE | PROT_EXEC
  bool shared = false;
  std::uint64_t file_offset = 0;  ///< bytes
  std::uint64_t device = 0;       ///< as makedev gives it
  std::uint64_t inode = 0;
  /// Path of the file, or the kernel's name of the area in brackets ("[heap]"), or empty. The
  /// kernel's escape of a newline is undone and the suffix " (deleted)" is cut off. Both are
  /// ambiguous in the kernel's format: a name is for people and for a first guess; what proves
  /// which file it is are device and inode.
  std::string name;
  bool deleted = false;    ///< the name had the suffix " (deleted)"
  int protection_key = 0;  ///< from smaps, 0 if there is none
  /// From smaps: bytes in memory and in swap. The kernel's zero page does not count.
  std::uint64_t resident = 0;
  std::uint64_t swapped = 0;        ///< of these: in swap
  std::uint64_t with_others = 0;    ///< of these in memory: bytes that other processes map, too
  std::uint64_t not_of_file = 0;    ///< of those in memory: bytes that no file has
  std::uint64_t written_alone = 0;  ///< of those in memory: written bytes that nobody else maps
  AreaFlags flags;                  ///< all false when read from maps
  /// Not the kernel's word, but ours: others have it, too, and it does not move with the process.
  bool stays_home = false;
  /// Likewise: a body maps it from a file that it shares with its siblings, but it is anonymous.
  bool of_base = false;

  /// Backed by a file of any kind: also tmpfs, memfd, System V and shared anonymous memory.
  bool file_backed() const { return inode != 0 || device != 0; }
  /// Private memory without a file, including heap, stacks and named anonymous memory.
  bool anonymous() const { return !file_backed() && !special(); }
  /// Of a private mapping of a file, from smaps: all its pages are still the file's.
  bool unwritten() const { return file_backed() && !shared && not_of_file == 0 && swapped == 0; }
  /// Made by the kernel for every process: vdso, the vvar pages, vsyscall, uprobes.
  bool special() const;

  bool operator==(const MemoryArea&) const = default;
};

/// The kernel writes these files piece by piece (its filesystems/proc.rst), so a mapping of a
/// running process may have merged with those that have been shown, and overlap them.
enum class Overlaps : std::uint8_t { kRefused, kLaterWins };

/// The areas of /proc/PID/smaps, flags included, in address order. Fails on a text that is not
/// smaps, or is smaps without VmFlags.
Result<std::vector<MemoryArea>> parse_smaps(std::string_view text,
                                            Overlaps overlaps = Overlaps::kRefused);

/// The areas of /proc/PID/maps, without flags, in address order.
Result<std::vector<MemoryArea>> parse_maps(std::string_view text,
                                           Overlaps overlaps = Overlaps::kRefused);

/// The vDSO among the areas.
Result<ForeignRange> find_vdso(const std::vector<MemoryArea>& areas);

/// The same of a process.
Result<ForeignRange> vdso_of(pid_t pid);

/// The areas of a process with their flags (/proc/PID/smaps). The kernel walks all its page tables
/// for that.
Result<std::vector<MemoryArea>> read_memory_areas(pid_t pid);

/// The same without flags and sizes (/proc/PID/maps), at a cost that only their number decides.
Result<std::vector<MemoryArea>> read_mappings(pid_t pid);

/// Such `mappings`, each with what smaps has said of the largest of the `earlier` areas that it
/// overlaps.
std::vector<MemoryArea> with_flags_of(std::vector<MemoryArea> mappings,
                                      const std::vector<MemoryArea>& earlier);

}  // namespace drover
