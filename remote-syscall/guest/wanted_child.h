// The child that a program asks the kernel for by vfork(2), or by clone(2) with CLONE_VFORK.
#pragma once

#include <cstdint>
#include <optional>

#include "remote-syscall/guest/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

struct WantedChild {
  std::uint64_t flags = 0;
  std::uint64_t exit_signal = 0;
  std::uint64_t stack_pointer = 0;  ///< 0: its parent's
  ForeignAddress pidfd;             ///< with CLONE_PIDFD: where that goes; it can be written

  /// Nothing unless the child is to share the memory, and nothing else, while its parent waits.
  static std::optional<WantedChild> of_call(int number, const CallArguments& arguments,
                                            const Body& body);
};

}  // namespace drover
