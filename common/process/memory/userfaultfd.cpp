#include "common/process/memory/userfaultfd.h"

#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/process/pidfd.h"

namespace drover {

Result<OwnedFd> get_descriptor(pid_t pid, std::uint64_t number) {
  OwnedFd fd = duplicate_descriptor(pid, static_cast<int>(number));
  if (!fd) return errno_error("get a descriptor of the process");
  return fd;
}

Result<OwnedFd> make_user_mode_userfaultfd(Injection& injection, pid_t pid) {
  DROVER_TRY(const std::uint64_t number,
             injection.call("userfaultfd", SYS_userfaultfd,
                            {O_CLOEXEC | O_NONBLOCK | UFFD_USER_MODE_ONLY}));
  auto ours = get_descriptor(pid, number);
  DROVER_CHECK(injection.raw(SYS_close, {number}));
  return ours;
}

}  // namespace drover
