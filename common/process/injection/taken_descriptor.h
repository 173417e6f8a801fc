// Descriptors given to a process that we hold (unix(7), SCM_RIGHTS).
#pragma once

#include <vector>

#include "common/process/injection/injection.h"
#include "common/process/memory/foreign_memory.h"

namespace drover {

/// Has the process take the descriptor that waits in a socket of its, and gives the number that it
/// has there. `room`: half a kilobyte of its memory.
Result<std::int64_t> take_descriptor(Injection& injection, const ForeignMemory& memory,
                                     ForeignAddress room, int socket);

/// The same for several, which came one by one, with one stop for all. Only by the scratch, at
/// whose data they are received.
inline constexpr std::size_t kMostDescriptorsAtOnce = 32;
Result<std::vector<std::int64_t>> take_descriptors(Injection& injection,
                                                   const ForeignMemory& memory,
                                                   const Scratch& scratch, int socket,
                                                   std::size_t count);

}  // namespace drover
