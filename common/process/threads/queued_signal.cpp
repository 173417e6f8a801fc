#include "common/process/threads/queued_signal.h"

#include <algorithm>
#include <climits>

namespace drover {

void add_expiry(siginfo_t& waiting, const siginfo_t& other) {
  const std::int64_t overruns = std::int64_t{waiting.si_overrun} + other.si_overrun + 1;
  waiting.si_overrun = static_cast<int>(std::min<std::int64_t>(overruns, INT_MAX));
}

}  // namespace drover
