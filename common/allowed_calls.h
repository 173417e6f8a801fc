// A seccomp filter by which a program that parses a peer's data gives up the system calls that it
// does not need (seccomp(2), and the kernel's userspace-api/seccomp_filter.rst).
#pragma once

#include <cstdint>
#include <span>

#include "common/result.h"

namespace drover {

/// Allows a call if the bits `mask` of the low half of one argument are `value`.
struct AllowedCall {
  std::uint32_t number = 0;
  std::uint32_t argument = 0;
  std::uint32_t mask = 0;
  std::uint32_t value = 0;
};

/// From now on all other calls of this thread, and of the threads that it starts, fail with EPERM.
/// clone3(2) fails with ENOSYS, so that the C library uses clone(2), whose flags a filter can see.
Status allow_only(std::span<const AllowedCall> calls);

}  // namespace drover
