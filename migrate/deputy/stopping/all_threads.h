// Stops all threads of a leaving process, and lets them go again.
#pragma once

#include <list>

#include "migrate/deputy/stopping/leaving_thread.h"

namespace drover {

/// Adds those that `threads` lacks; the leading one is first. `memory` and `sleeps` outlive them.
Status freeze_all(std::list<LeavingThread>& threads, pid_t pid, const ForeignMemory& memory,
                  ForeignRange vdso, EarlierSleeps& sleeps);

/// Also after `freeze_all` has failed. Empties the list.
Status let_go_all(std::list<LeavingThread>& threads);

}  // namespace drover
