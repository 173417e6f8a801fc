// The switch of a lab with --rtt. Many kernels lack netem, so this one is a program: it takes every
// frame from the ports of its network namespace and sends it on half a round trip later
// (packet(7)).
#pragma once

#include <chrono>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover::moslab {

/// A socket for all ports that the caller's network namespace has or will have.
Result<OwnedFd> open_switch_ports();

/// Forwards frames between `ports` for ever, each after `delay`.
[[noreturn]] void forward_frames(OwnedFd ports, std::chrono::nanoseconds delay);

}  // namespace drover::moslab
