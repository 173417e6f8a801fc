#include "migrate/guest/departure/sent_memory.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/process/memory/huge_pages.h"
#include "migrate/image/capture.h"

namespace drover {

Status SentMemory::free_below(ForeignAddress piece, std::size_t bytes) {
  if (piece < freed_up_to_) return unexpected_state("a page was freed before it was sent");
  unfreed_bytes_ += bytes;
  if (unfreed_bytes_ < kHugePageSize) return {};
  unfreed_bytes_ = 0;
  // A part of a huge page is not free until the kernel has split it.
  const ForeignRange sent{freed_up_to_,
                          ForeignAddress(piece.value() / kHugePageSize * kHugePageSize)};
  freed_up_to_ = sent.end;
  DROVER_TRY(Injection injection, Injection::trapping(body_.leader().thread, body_.scratch));
  for (const Area& area : overlapping(layout_.areas, sent)) {
    const ForeignRange part{std::max(area.range.start, sent.start),
                            std::min(area.range.end, sent.end)};
    // Home notices if too much stays.
    static_cast<void>(
        injection.call("madvise", SYS_madvise, {part.start.value(), part.size(), MADV_DONTNEED}));
  }
  return injection.end();
}

}  // namespace drover
