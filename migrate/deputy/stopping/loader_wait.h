// A library that is mapped away costs a round trip, and home several times the CPU time that it
// costs in an image. So a program that leaves at its exec may first map its libraries.
#pragma once

#include <sys/types.h>

namespace drover {

/// Returns when the process, which runs, has computed for a moment without mapping another file, or
/// waits for something; after a fraction of a second at the latest.
void await_loader(pid_t pid);

}  // namespace drover
