// How nice the daemons are. A node needs them most when its CPUs are crowded, and among eight
// compilers each millisecond of their work would take nine.
#pragma once

#include <sys/resource.h>

#include "common/process/time/short_slice.h"

namespace drover {

/// About the weight of nine ordinary processes (sched(7)). Whoever keeps a daemon busy takes no
/// more from others than by starting that many.
inline constexpr int kDaemonNiceness = -10;

/// For the caller and the threads that it starts from now on, unless an administrator has chosen
/// another niceness. Without CAP_SYS_NICE they get a short slice instead.
inline void take_daemon_priority() {
  if (::getpriority(PRIO_PROCESS, 0) == 0 && ::setpriority(PRIO_PROCESS, 0, kDaemonNiceness) < 0)
    ask_for_short_slice();
}

/// For a daemon's child.
inline void drop_daemon_priority() {
  if (::getpriority(PRIO_PROCESS, 0) == kDaemonNiceness) ::setpriority(PRIO_PROCESS, 0, 0);
  set_slice(0, {});
}

}  // namespace drover
