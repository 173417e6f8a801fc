// Memory in P that a move has left behind. To free a gigabyte takes 90 ms, for which no call is to
// wait: so it goes in pieces, between them.
#pragma once

#include <chrono>
#include <optional>
#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/page_set.h"
#include "common/process/memory/write_tracker.h"

namespace drover {

class Leftovers {
 public:
  /// Calls are served meanwhile.
  static constexpr std::chrono::milliseconds kBetweenPieces{3};

  /// `places` are mapped, and of these `filled` is in memory.
  void add(const PageSet& places, const PageSet& filled);
  /// It ends when the pages that it tracks are gone, which is quick then.
  void add(WriteTracker tracker) { tracker_ = std::move(tracker); }

  bool empty() const { return places_.empty(); }
  std::vector<ForeignRange> places() const { return places_.ranges(); }
  /// For how long nothing has been freed.
  std::chrono::steady_clock::duration waited() const;

  /// `injection` is by the scratch.
  Status drop_next(Injection& injection, const ForeignMemory& memory);
  Status drop_all(Injection& injection, const ForeignMemory& memory);

 private:
  PageSet places_;
  PageSet filled_;
  std::optional<WriteTracker> tracker_;
  std::chrono::steady_clock::time_point since_;
};

}  // namespace drover
