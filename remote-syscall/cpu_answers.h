// What a program that is away is told of its CPU time: P's, as home has answered, and the body's.
// Its peak memory is the highest of P's and of all its bodies'.
#pragma once

#include "remote-syscall/cpu_charge.h"
#include "remote-syscall/guest/body.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Home's part: leaves in `data`, what P's kernel has answered, only what P has used itself,
/// without what was charged to it for its body. The call is one of thread `caller`.
void tell_own_cpu(const CallRequest& request, CpuCharge& charge, std::int32_t pid,
                  std::int32_t caller, std::span<std::byte> data);

/// The most that was resident of it on this node (VmHWM in proc_pid_status(5)); 0 once it has
/// ended.
std::uint64_t peak_kib_of(const Body& body);

/// Adds what the body has used to `data`, the contents of the reply's pieces. The call is one of
/// thread `caller`.
void add_body_cpu(const CallRequest& request, const CallReply& reply, Body& body,
                  std::int32_t caller, Bytes& data);

}  // namespace drover
