// Which pages of its private anonymous memory a running process writes.
//
// Since Linux 6.7 by a userfaultfd whose write faults the kernel resolves itself
// (admin-guide/mm/userfaultfd.rst, UFFD_FEATURE_WP_ASYNC), with PAGEMAP_SCAN (pagemap.rst); before
// that by soft-dirty bits (soft-dirty.rst).
//
// Neither sees a write into a page that was pinned before tracking began, as by a read with
// O_DIRECT, and a mapping that changes while it is registered would be split. So the process has to
// stand still for `restart`.
//
// The kernel merges no registered mapping with another one (is_mergeable_vma in mm/vma.c), and
// mremap(2) fails for a range in two. So a tracked process may only run if that call is
// intercepted.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <span>

#include "common/owned_fd.h"
#include "common/process/injection/injection.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"
#include "common/process/memory/page_set.h"

namespace drover {

class WriteTracker {
 public:
  using Ranges = std::span<const ForeignRange>;
  /// What happens when mremap(2) moves a mapping. To keep the marks of its pages takes a thread of
  /// ours, and `restart` does not notice such a move.
  enum class Remaps : std::uint8_t { kEndTracking, kKeepMarks };

  /// Of the process that `injection` is of; nothing is tracked yet. Fails on a kernel that has
  /// neither way.
  static Result<WriteTracker> over(Injection& injection, pid_t pid, Remaps remaps);
  WriteTracker(WriteTracker&&) noexcept;
  WriteTracker& operator=(WriteTracker&&) noexcept;
  ~WriteTracker();

  /// What has been written in `areas`, each within one mapping, since the last `restart`: all of
  /// one that was not tracked then, or has been replaced since. From now on they are tracked.
  Result<PageStates> restart(const PageMap& pages, Ranges areas);
  /// The same for the last time, of areas that it `tracks`.
  Result<PageStates> finish(const PageMap& pages, Ranges areas);
  /// What has been written so far, as a hint. The process may run.
  Result<PageSet> peek(const PageMap& pages, Ranges areas) const;

  /// If so, a write of another process during `restart` may go unseen, and a mapping that has grown
  /// counts as written all over, as do pages that are shared since a fork.
  bool is_soft_dirty() const { return !faults_; }
  /// Whether a mapping, as smaps shows it, is registered with our userfaultfd.
  bool has_registered(const MemoryArea& area) const;
  /// From now on, whoever comes upon a missing page of a registered range gets an error.
  Status refuse_missing(ForeignRange range) const;
  /// Ends the tracking of a range, which takes 20 ms for a gigabyte that is in memory. So does the
  /// end of this object.
  Status release(ForeignRange range) const;

 private:
  class RemapWatch;

  WriteTracker();
  Status enroll(ForeignRange range, std::uint64_t mode) const;
  Status clear_marks(ForeignRange range) const;
  Result<PageStates> collect(const PageMap& pages, Ranges areas);

  OwnedFd faults_;
  OwnedFd clear_refs_;
  std::unique_ptr<RemapWatch> remaps_;
};

}  // namespace drover
