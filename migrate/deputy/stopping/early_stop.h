// A process that has just executed its program, stopped while its move is being prepared: it would
// only take home's CPU meanwhile, and fill memory that has to be sent.
#pragma once

#include <chrono>
#include <optional>

#include "common/process/memory/foreign_memory.h"
#include "migrate/deputy/stopping/leaving_thread.h"

namespace drover {

class EarlyStop {
 public:
  /// migrated gives the order for the move, or hangs up, much sooner.
  static constexpr std::chrono::seconds kLongest{2};

  /// Asks the leading thread to stop. If that cannot be done, the move will say why.
  explicit EarlyStop(pid_t pid);
  EarlyStop(const EarlyStop&) = delete;
  EarlyStop& operator=(const EarlyStop&) = delete;
  /// Unless it has been taken, it goes on as if nothing had been.
  ~EarlyStop();

  /// The thread of this process, if it has been seized: it is the caller's now, who has `memory`.
  std::optional<LeavingThread> take(pid_t pid, const ForeignMemory& memory);

  /// Waits for another deputy that has stopped the process, and is letting it go on.
  static void await_end(pid_t pid);

 private:
  ForeignMemory memory_;
  std::optional<LeavingThread> thread_;
};

}  // namespace drover
