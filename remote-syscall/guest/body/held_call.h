// A call of a body that its filter has held for the supervisor.
#pragma once

#include <linux/seccomp.h>

#include <algorithm>
#include <optional>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

inline CallArguments notified_arguments(const seccomp_data& call) {
  CallArguments arguments;
  std::ranges::copy(call.args, arguments.begin());
  return arguments;
}

/// A call that home would execute. Its thread waits in the kernel.
struct HeldCall {
  int number;
  const CallArguments& arguments;
  const BodyThread& thread;

  bool has(CallFlag wanted) const { return call_has(number, arguments, wanted); }
  HomeHandler handler() const { return syscall_row(number).handler; }
};

/// The result of a call, or a negative errno; nothing if the call has to go home.
using ShortAnswer = std::optional<std::int64_t>;

}  // namespace drover
