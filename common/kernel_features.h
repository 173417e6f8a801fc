// What Drover needs of a kernel that not every build of it has.
#pragma once

#include <fcntl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <optional>
#include <string>

#include "common/owned_fd.h"
#include "common/selinux.h"

namespace drover {

/// Whether this kernel was built with CONFIG_CHECKPOINT_RESTORE; Debian's User Mode Linux is not.
/// A home needs it for PR_GET_TID_ADDRESS, kcmp(2) and /proc/PID/timers, a node with guests for
/// PR_SET_MM_MAP (prctl(2)), one with tasks for ns_last_pid (pid_namespaces(7)).
inline bool has_checkpoint_restore() {
  int* cleared_at_exit = nullptr;
  return ::prctl(PR_GET_TID_ADDRESS, &cleared_at_exit, 0, 0, 0) == 0;
}

/// By the vendor of its first CPU. To read of all CPUs takes milliseconds on a large machine.
inline bool is_user_mode_linux() {
  const OwnedFd file(::open("/proc/cpuinfo", O_RDONLY | O_CLOEXEC));
  std::string head(128, ' ');
  return ::read(file.get(), head.data(), head.size()) > 0 &&
         head.find("User Mode Linux") != std::string::npos;
}

/// Why no process may leave this node or come to it, to be read after "its kernel".
/// In User Mode Linux, however it is built, PTRACE_SETREGS sets arithmetic flags but clears none:
/// a restored thread could take the wrong branch.
inline std::optional<std::string> kernel_objection() {
  static const bool is_uml = is_user_mode_linux();
  if (is_uml) return "is User Mode Linux, which cannot restore CPU flags";
  if (!has_checkpoint_restore()) return "lacks CONFIG_CHECKPOINT_RESTORE";
  if (const auto command = selinux::command_for_executable_memory())
    return "forbids executable memory by SELinux: " + *command;
  return std::nullopt;
}

}  // namespace drover
