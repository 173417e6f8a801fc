// Which processes make the kernel send SIGIO to this thread, from the tracepoint signal_generate.
// That fires in the process that causes the signal, even if the signal is ignored (the kernel's
// kernel/signal.c, __send_signal_locked).
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <vector>

#include "migrate/perf_ring.h"

namespace drover::checkpoint {

class SigioSources {
 public:
  struct Source {
    std::int64_t when_ns = 0;  ///< by a monotonic clock
    pid_t pid = 0;             ///< 0 if it is of another pid namespace
  };

  /// Ignores SIGIO from now on. CAP_SYS_ADMIN and CAP_DAC_READ_SEARCH must be permitted.
  static Result<SigioSources> open();

  /// Those since the last time, in order. Sets `lost` if some may be missing.
  std::vector<Source> take(bool& lost);

 private:
  std::vector<PerfRing> rings_;
  std::vector<Source> later_;  // read, but others before them may not have been
};

}  // namespace drover::checkpoint
