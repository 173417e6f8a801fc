// What this program may do. The daemons of an installed node start as root, and give their children
// the capabilities that those need. In a personal cluster (docs/personal-clusters.md) no program
// has any.
#pragma once

#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>

namespace drover {

/// Whether it is in the effective set (capabilities(7)).
inline bool has_capability(int capability) {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  std::array<__user_cap_data_struct, 2> sets{};
  return ::syscall(SYS_capget, &header, sets.data()) == 0 &&
         (sets.at(CAP_TO_INDEX(capability)).effective & CAP_TO_MASK(capability)) != 0;
}

/// If not, other users' processes are closed to this program, Yama applies to it, and a program
/// that it traces gains no privileges by an exec (ptrace(2)).
inline bool may_trace_all() {
  static const bool may = has_capability(CAP_SYS_PTRACE);
  return may;
}

/// For migrated and taskd, and for loadd before it changes its user.
inline bool is_personal_daemon() { return ::geteuid() != 0; }

}  // namespace drover
