// Descriptors of /proc/self/mem, /proc/self/maps and the like that a process has opened before it
// left. They lead to P's memory, which is not the program's, so a call on one brings it home, as to
// open one does. Julia writes all code that it compiles through such a one (write_self_mem() in its
// JIT's memory manager).
#pragma once

#include <sys/types.h>

#include <vector>

namespace drover {

struct CallRequest;

class MemoryDescriptors {
 public:
  MemoryDescriptors() = default;
  /// Of a process that is stopped.
  explicit MemoryDescriptors(pid_t pid);

  /// Calls that read, write or duplicate one have it as their first argument. Another call with
  /// that number there is taken for one, which costs only a move.
  bool may_be_used_by(const CallRequest& request) const;

 private:
  pid_t pid_ = -1;
  std::vector<int> fds_;
};

}  // namespace drover
