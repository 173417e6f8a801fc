// Writes of another process that no tracker sees.
//
// process_vm_writev(2) pins up to 4 MB and only then copies (process_vm_rw_single_vec in
// mm/process_vm_access.c). If the pages are write-protected between the two, they change without a
// mark. So those that are read soon after their protection are compared again later.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>

#include "common/process/memory/page_set.h"
#include "migrate/image/page_stream.h"

namespace drover {

class LateWrites {
 public:
  using Clock = std::chrono::steady_clock;
  /// A writer may be held up for so long between pinning and copying.
  static constexpr std::chrono::milliseconds kLongestStall{100};

  /// These pages have been read, and were write-protected at that time.
  void note(ForeignAddress at, ByteView pages, Clock::time_point protected_at);
  void forget(ForeignRange range);
  /// Those of `among` that were protected before `until` and are not as they were read, or cannot
  /// be read. All that were protected before `until` are forgotten.
  PageSet take_changed(const PageSet& among, Clock::time_point until, const ReadPages& read);

 private:
  struct Page {
    std::size_t hash = 0;
    Clock::time_point protected_at;
  };
  std::map<ForeignAddress, Page> pages_;
};

}  // namespace drover
