// Which pages of a process hold content of its own: what has to travel when it moves.
// Over /proc/PID/pagemap; see the kernel's Documentation/admin-guide/mm/pagemap.rst.
#pragma once

#include <linux/ioctl.h>

#include <cstdint>
#include <string_view>
#include <vector>

#include "common/foreign_address.h"
#include "common/owned_fd.h"
#include "common/process/memory/page_set.h"
#include "common/result.h"

namespace drover {

/// Of madvise(2). Older headers lack them.
inline constexpr std::uint64_t kMadvGuardInstall = 102;
inline constexpr std::uint64_t kMadvGuardRemove = 103;

/// The kernel's interface of PAGEMAP_SCAN (Linux 6.7), which older headers do not have.
namespace uapi {

struct PageRegion {
  std::uint64_t start, end, categories;
};
struct PageMapScan {
  std::uint64_t size, flags, start, end;
  std::uint64_t walk_end;  ///< out; may lie below `end` on a complete scan: judge by n < vec_len
  std::uint64_t vec, vec_len, max_pages;
  std::uint64_t category_inverted, category_mask, category_anyof_mask, return_mask;
};
inline constexpr unsigned long kPageMapScan = _IOWR('f', 16, PageMapScan);

inline constexpr std::uint64_t kScanProtectsMatching = 1u << 0;

inline constexpr std::uint64_t kPageIsWpAllowed = 1u << 0;
inline constexpr std::uint64_t kPageIsWritten = 1u << 1;
inline constexpr std::uint64_t kPageIsFile = 1u << 2;
inline constexpr std::uint64_t kPageIsPresent = 1u << 3;
inline constexpr std::uint64_t kPageIsSwapped = 1u << 4;
inline constexpr std::uint64_t kPageIsPfnZero = 1u << 5;
inline constexpr std::uint64_t kPageIsGuard = 1u << 8;  ///< Linux 6.16

}  // namespace uapi

/// Of private memory without a file.
struct PageStates {
  PageSet own;      ///< as PageMap::pages_with_own_content
  PageSet written;  ///< of these (write_tracker.h)
  PageSet shared;   ///< of these, by soft-dirty bits: the zero page may be among them
};

/// An open /proc/PID/pagemap and the way its kernel can be asked.
class PageMap {
 public:
  enum class Backend {
    kScan,     ///< the PAGEMAP_SCAN ioctl: cost by populated pages, knows the zero page
    kClassic,  ///< eight bytes a page: cost by the size of the range, empty or not
  };

  /// Takes the open pagemap and finds out what its kernel offers.
  static Result<PageMap> over(OwnedFd pagemap);
  /// The same with the back end laid down, for tests and measurements.
  static Result<PageMap> over(OwnedFd pagemap, Backend backend);

  /// The pages in `range` that are present or swapped out and belong to the process alone, that
  /// is, are anonymous: in a private file mapping these are the pages that differ from the file.
  /// Merged and in order. Leaves out guard pages and, with kScan, the shared zero page; pages of
  /// shared mappings never count. Huge pages count whole as far as they lie in the range.
  ///
  /// Ask before a userfaultfd write-protects the range: from then on its kernel shows empty
  /// pages with the protection mark as swapped out, and they would be listed as well.
  Result<std::vector<ForeignRange>> pages_with_own_content(ForeignRange range) const;
  /// Those in memory that other processes map, too, as after a fork. It costs by the size of
  /// `range`, and in huge pages it is only a hint.
  Result<std::vector<ForeignRange>> pages_with_others(ForeignRange range) const;

  // For a WriteTracker, of ranges without a file.
  /// Whether a userfaultfd with UFFD_FEATURE_WP_ASYNC has registered the page.
  Result<bool> is_write_protectable(ForeignAddress page) const;
  /// Of such pages; those that were written are write-protected in the same step.
  Status add_states_and_protect(ForeignRange range, PageStates& states) const;
  Status add_written(ForeignRange range, PageSet& written) const;
  Status add_soft_dirty_states(ForeignRange range, PageStates& states) const;

  /// The guard regions of the process, in order; none if the kernel does not tell.
  Result<std::vector<ForeignRange>> guards(const PageSet& but = {}) const;
  bool knows_guards() const { return knows_guards_; }

  Backend backend() const { return backend_; }
  /// The back end in words, for reports.
  std::string_view which() const;
  const OwnedFd& file() const { return file_; }

 private:
  PageMap(OwnedFd file, Backend backend, bool knows_guards)
      : file_(std::move(file)), backend_(backend), knows_guards_(knows_guards) {}

  Result<std::vector<ForeignRange>> scan(uapi::PageMapScan query) const;
  template <class Take>
  Status scan(uapi::PageMapScan query, Take take) const;
  uapi::PageMapScan query_of_anonymous(ForeignRange range) const;
  template <class Take>
  Status read_entries(ForeignRange range, Take take) const;

  OwnedFd file_;
  Backend backend_;
  bool knows_guards_;  ///< kScan only: the ioctl has PAGE_IS_GUARD
};

}  // namespace drover
