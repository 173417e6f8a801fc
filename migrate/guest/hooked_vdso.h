// Finds the places for a body's VdsoHooks in its vDSO.
#pragma once

#include "remote-syscall/guest/body.h"

namespace drover {

/// Of a body whose threads have these stack pointers.
Result<VdsoHooks::Places> find_hook_places(const ForeignMemory& memory, ForeignRange vdso,
                                           const std::vector<ForeignAddress>& stacks);

/// Hooks them, if that is possible now; if not, its clocks are not recorded. All threads are
/// stopped where their state can be taken.
void hook_clocks(Body& body, ForeignRange vdso);

}  // namespace drover
