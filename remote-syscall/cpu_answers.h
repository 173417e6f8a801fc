// What a program that is away is told of its CPU time: P's, as home has answered, and the body's.
// Its peak memory is the highest of P's and of all its bodies'.
#pragma once

#include "remote-syscall/cpu_charge.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Home's part: leaves in `data`, what P's kernel has answered, only what P has used itself,
/// without what was charged to it for its body. The call is one of thread `caller`.
void tell_own_cpu(const CallRequest& request, CpuCharge& charge, std::int32_t pid,
                  std::int32_t caller, std::span<std::byte> data);

/// The unit of times(2), in nanoseconds.
std::uint64_t clock_tick();
/// Of the struct rusage in `data`.
void raise_maxrss(std::span<std::byte> data, std::uint64_t kib);

}  // namespace drover
