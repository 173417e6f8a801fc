// The namespaces of a job that was restarted. In a pid namespace its old pids are free, in a time
// namespace its clocks go on, and a mount namespace has the /proc for that. A user namespace, which
// maps only the user's own ids, allows all this without privileges: whatever an image makes CRIU
// do, it has capabilities only in there (user_namespaces(7)). root needs none, and gets none.
#pragma once

#include <sys/types.h>

#include <cstdint>

#include "common/result.h"

namespace drover::checkpoint {

struct JobClocks {
  std::int64_t monotonic_ns = 0;
  std::int64_t boottime_ns = 0;
};

/// Makes them. The caller's next child is the init, and its clocks go on from `clocks`.
Status make_namespaces(const JobClocks& clocks);
/// For that init. The next process that it starts gets `next_pid`, if the kernel allows.
Status furnish_namespaces(pid_t next_pid);

/// Which of the process's namespaces are not ours, as CLONE_NEW flags. An error if no checkpoint
/// can be taken of a process in those.
Result<int> other_namespaces(pid_t pid);
inline Error in_other_namespaces() {
  return unmovable("no checkpoints in a container, or in a service with namespaces of its own");
}
/// Enters them; the pid namespace is for children. If a user namespace is among them, programs that
/// are executed get the capabilities that CRIU needs in there.
Status join_namespaces(pid_t pid, int which);

}  // namespace drover::checkpoint
