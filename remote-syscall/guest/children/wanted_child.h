// The child that a program asks the kernel for by fork(2) or vfork(2), or their forms of clone(2).
#pragma once

#include <linux/sched.h>

#include <cstdint>
#include <optional>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

struct WantedChild {
  std::uint64_t flags = 0;
  std::uint64_t exit_signal = 0;
  std::uint64_t stack_pointer = 0;  ///< 0: its parent's
  ForeignAddress pidfd;             ///< with CLONE_PIDFD: where that goes; it can be written
  ForeignAddress child_tid;         ///< with CLONE_CHILD_SETTID or CLONE_CHILD_CLEARTID

  bool is_by_fork() const { return (flags & CLONE_VM) == 0; }
  /// Nothing unless the child is to share nothing with its parent; or the memory, and nothing else,
  /// while its parent waits.
  static std::optional<WantedChild> of_call(int number, const CallArguments& arguments,
                                            const Body& body);
};

}  // namespace drover
