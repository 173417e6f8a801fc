#include "migrate/deputy/files/memory_descriptors.h"

#include <algorithm>

#include "common/keepalive.h"
#include "remote-syscall/home/calls/call.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {

MemoryDescriptors::MemoryDescriptors(pid_t pid) : pid_(pid) {
  for (const int fd : open_descriptors(pid, SIZE_MAX).value_or(std::vector<int>())) {
    keep_alive();
    if (opened_own_memory(pid, fd)) fds_.push_back(fd);
  }
}

// The number may have been closed and used again.
bool MemoryDescriptors::may_be_used_by(const CallRequest& request) const {
  const auto fd = static_cast<int>(request.arguments[0]);
  return std::ranges::count(fds_, fd) > 0 && !request.has(CallFlag::kChangesFirstFd) &&
         opened_own_memory(pid_, fd);
}

}  // namespace drover
