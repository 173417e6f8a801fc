// How a process has ended that is no child of the caller's. Both are as of wait(2).
#pragma once

#include <sys/ioctl.h>

#include <optional>

#include "common/process/pidfd.h"

namespace drover {

/// Known since Linux 6.15 (PIDFD_INFO_EXIT in include/uapi/linux/pidfd.h).
inline std::optional<int> wait_status_of_reaped(const Pidfd& process) {
  /// The first version of struct pidfd_info, which the headers of Debian 12 and 13 lack.
  struct PidfdInfo {
    std::uint64_t mask;
    std::uint64_t cgroup;
    std::array<std::uint32_t, 11> ids;
    std::int32_t wait_status;
  };
  constexpr std::uint64_t kExitInfo = 1 << 3;
  PidfdInfo info{kExitInfo, 0, {}, 0};
  if (::ioctl(process.get(), _IOWR(0xFF, 11, PidfdInfo), &info) < 0 || (info.mask & kExitInfo) == 0)
    return std::nullopt;
  return info.wait_status;
}

/// Of one that is exiting or a zombie, by what was just read of its pid. The caller must be allowed
/// to trace it.
inline std::optional<int> wait_status_of_unreaped(const Pidfd& process,
                                                  const Result<ProcStat>& stat) {
  // While it is still there, its pid is no other's.
  if (!stat || !process.signal(0)) return std::nullopt;
  return static_cast<int>((*stat)[ProcStat::kExitCode]);
}

}  // namespace drover
