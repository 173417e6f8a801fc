// What others see at home of the memory of a process that is away: the truth, from its body.
//
// Other processes may read and write the memory of P: process_vm_readv(2), which MPI uses, and
// process_vm_writev(2). But P's has been dropped. A userfaultfd(2) makes whoever comes upon that
// wait for us; the guest is asked for the pages, and P has a copy of them for as long as nobody can
// tell. That ends before a call of the program's begins; and what others have written there the
// body has before it hears anything else of home. A read through /proc/PID/mem fails: there the
// kernel does not wait (get_user_page_vma_remote() in its mm.h).
//
// If the guest cannot be asked, or this node has no /dev/userfaultfd (before Linux 6.1), both fail.
// Only private memory is covered that is neither a file's nor locked; the deputy bars the rest.
// Where the program could not read either, others see zeros. All that others have read stays in
// memory here until a thread of P is in no call.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "common/net/secure_channel.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"
#include "common/process/memory/page_set.h"
#include "remote-syscall/home/hollow/hollow_thread.h"

namespace drover {

class MemoryView {
 public:
  /// Covers the memory of a process that is leaving or has left. `channel` leads to its guest.
  /// `areas` are all that it has. While this lives, nothing that is done by `memory` waits for it.
  static Result<std::unique_ptr<MemoryView>> over(Injection& injection, ForeignMemory& memory,
                                                  const Scratch& scratch, SecureChannel& channel,
                                                  const std::vector<MemoryArea>& areas);
  MemoryView(const MemoryView&) = delete;
  MemoryView& operator=(const MemoryView&) = delete;
  ~MemoryView() { memory_->allow_userfaults(); }

  /// Reads pages that are to leave. One that the kernel has taken since `pages` listed it, as it
  /// may after MADV_FREE (madvise(2)), is zeros.
  Status read_leaving(ForeignAddress at, std::span<std::byte> into, const PageMap& pages) const;

  /// Has others who write to its memory wait from now on, while it is sent and then dropped; but
  /// for these pages, where the kernel itself writes for the process.
  Status hold_writers(const PageSet& but) const;
  /// It has been dropped, all but `kept`.
  Status let_writers_on(ForeignRange kept) const;

  /// Readable when somebody waits for pages.
  const OwnedFd& descriptor() const { return faults_; }
  Status on_faults();
  /// kMemory.
  Status on_pages(const Frame& frame);

  /// Tells the guest what others have written. To be called before it is told anything else that
  /// may come from them.
  Status tell_writes();
  /// Takes back what has been shown, by a thread of P. To be called before a call of the program's
  /// begins, which may tell others that it is old.
  Status take_back(HollowThread& thread);
  /// It has been shown for long enough: nobody may have been told, but time passes.
  bool is_old() const;
  bool shows_some() const { return !shown_.empty(); }

  /// The body is being stopped: who waits, waits on, for home or for another guest.
  void pause() { channel_ = nullptr; }
  /// The body runs, and this leads to its guest.
  Status resume(SecureChannel& channel);

  /// Covers areas that have been made since, but for some.
  Status cover(const std::vector<ForeignRange>& but = {});
  /// The same for who knows all its `areas`.
  void cover(const std::vector<MemoryArea>& areas, const std::vector<ForeignRange>& but);
  /// Whether an area that begins there is.
  bool covers(ForeignAddress start) const {
    return std::ranges::binary_search(covered_, start, {}, &ForeignRange::start);
  }
  /// The process itself is to use this range.
  Status uncover(ForeignRange range);
  /// Pages that come home.
  Status put(ForeignAddress at, ByteView pages) const;

  /// So long at most, if nothing is told.
  static constexpr std::chrono::milliseconds kShownFor{20};

 private:
  MemoryView(OwnedFd faults, ForeignMemory& memory, const Scratch& scratch, bool user_only)
      : faults_(std::move(faults)), memory_(&memory), scratch_(scratch), user_only_(user_only) {
    memory.avoid_userfaults(scratch.range());
  }

  Status ask(ForeignAddress page);
  Status ask_for(ForeignRange pages);
  void show(ForeignAddress at, ByteView page);
  Status protect(ForeignRange range, bool from_writes) const;
  void wake(ForeignRange range) const;
  std::vector<ForeignRange> shown_ranges() const;

  OwnedFd faults_;
  ForeignMemory* memory_;
  Scratch scratch_;
  bool user_only_;                    ///< others' faults are errors, and not told
  SecureChannel* channel_ = nullptr;  // while the guest can be asked
  std::vector<ForeignRange> covered_;
  std::set<ForeignAddress> awaited_;              // pages that somebody waits for
  std::map<ForeignAddress, ForeignRange> asked_;  // by their first page
  std::map<ForeignAddress, Bytes> shown_;         // pages that P has, as they came
  std::chrono::steady_clock::time_point shown_since_;
};

}  // namespace drover
