// What Drover needs of a kernel that not every build of it has.
#pragma once

#include <sys/prctl.h>

namespace drover {

/// Whether this kernel was built with CONFIG_CHECKPOINT_RESTORE; Debian's User Mode Linux is not.
/// A home needs it for PR_GET_TID_ADDRESS, kcmp(2) and /proc/PID/timers, a node with guests for
/// PR_SET_MM_MAP (prctl(2)).
inline bool has_checkpoint_restore() {
  int* cleared_at_exit = nullptr;
  return ::prctl(PR_GET_TID_ADDRESS, &cleared_at_exit, 0, 0, 0) == 0;
}

}  // namespace drover
