// What stands in a body for the vDSO of a home whose kernel is another one than this node's.
#pragma once

#include <vector>

#include "common/process/injection/injection.h"
#include "migrate/image/image.h"

namespace drover {

/// Maps memory where home has its vDSO and the vDSO's data, which nothing here reads. The kernel's
/// own have to be gone.
Status reserve_vdso(Injection& injection, const std::vector<SpecialArea>& specials);

/// Fills the place with home's vDSO, its functions led to system calls (foreign_vdso.h). The
/// process's memory has to be there already: it may have the page of system calls from before.
/// Gives that page.
Result<ForeignAddress> load_vdso(Injection& injection, const ForeignMemory& memory,
                                 const Layout& layout, Bytes vdso);

/// Refuses if a signal handler that runs in a thread, whose stack pointer this is, will return to
/// the vDSO: what stands in for it has other code there, and other data. It may return to the
/// places in `but`.
Status check_returns_elsewhere(const ForeignMemory& memory, ForeignAddress stack_pointer,
                               ForeignRange vdso, std::span<const ForeignAddress> but = {});

}  // namespace drover
