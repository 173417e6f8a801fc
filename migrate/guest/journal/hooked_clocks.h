// Finds the places for a body's ClockHook in its vDSO.
#pragma once

#include "remote-syscall/guest/body.h"

namespace drover {

/// Sets it, if that is possible now; if not, its clocks are not recorded. All threads are stopped
/// where their state can be taken.
void hook_clocks(Body& body, ForeignRange vdso);

}  // namespace drover
