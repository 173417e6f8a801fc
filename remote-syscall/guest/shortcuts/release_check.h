// Recognizes the load by which Python checks a post (exceptions::kPythonReleaseCheck), by where it
// returns to. That load is a part of the post, and needs no newer value.
#pragma once

#include <cstdint>
#include <vector>

#include "common/process/memory/foreign_memory.h"
#include "common/process/tracing/traced_thread.h"

namespace drover {

class ReleaseCheck {
 public:
  /// `memory` outlives this.
  explicit ReleaseCheck(const ForeignMemory& memory) : memory_(memory) {}

  /// A thread is at the load of sem_getvalue(3): whether that is this check.
  bool note_load(const Registers& registers);
  /// The same thread is in sem_post(3) of the same semaphore.
  void note_post();
  /// Anything else happens.
  void interrupt() { last_caller_ = 0; }

 private:
  const ForeignMemory& memory_;
  std::uint64_t last_caller_ = 0;
  // Of the check. The compiler may have copied it into both release() and __exit__().
  std::vector<std::uint64_t> callers_;
  int searches_left_ = 4;
};

}  // namespace drover
