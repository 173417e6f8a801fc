#include "common/process/time/short_slice.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdint>
#include <utility>

namespace drover {

void ask_for_short_slice() { set_slice(0, kShortSlice); }

std::chrono::nanoseconds set_slice(pid_t tid, std::chrono::nanoseconds slice) {
  struct {
    std::uint32_t size, policy;
    std::uint64_t flags;
    std::int32_t nice;
    std::uint32_t priority;
    std::uint64_t runtime_ns, deadline_ns, period_ns;
  } own{};
  if (syscall(SYS_sched_getattr, tid, &own, sizeof own, 0) != 0 || own.policy != SCHED_OTHER)
    return {};
  const std::chrono::nanoseconds before(std::exchange(own.runtime_ns, slice.count()));
  return syscall(SYS_sched_setattr, tid, &own, 0) == 0 ? before : std::chrono::nanoseconds();
}

}  // namespace drover
