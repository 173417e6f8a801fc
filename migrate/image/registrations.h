// What a thread has registered with its kernel, which is another one where it goes.
#pragma once

#include <vector>

#include "common/process/injection/injection.h"
#include "migrate/image/image.h"

namespace drover {

/// Takes the registrations back by which the kernel would write into memory that is about to be
/// dropped: restartable sequence, robust list, the word cleared at exit.
Status clear_registrations(Injection& injection, const ForeignMemory& memory,
                           const ThreadState& thread);
/// The calls that make them again.
std::vector<InjectedCall> registrations(const ThreadState& thread);

/// The commands by which the process has registered for barriers (membarrier(2)), each being a
/// bit. Kernels before 6.3 cannot be asked, but refuse a private barrier that was not registered
/// for (kernel/sched/membarrier.c). The global one concerns only who shares memory with others.
Result<std::uint64_t> registered_barriers(Injection& injection);

}  // namespace drover
