// Which processes others have started, from the kernel's own lists: what it costs grows with the
// tree, not with the machine.
#pragma once

#include <sys/types.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "migrate/process_status.h"

namespace drover {

/// The children of all threads of `pid` (/proc/PID/task/TID/children, proc_pid_task(5)). One may be
/// missing if another ends at that very moment.
std::vector<pid_t> children_of(pid_t pid, const std::string& root = "/proc");

/// These processes and all that descend from them, each once.
std::vector<ProcessGlance> glance_at_trees(std::vector<pid_t> pids,
                                           const std::string& root = "/proc");

inline constexpr std::chrono::milliseconds kLeastScanPause{25};
/// For a program that has to scan for new processes: the pause after a scan that has `used` so much
/// CPU time. Scans then take at most a hundredth of a CPU.
inline std::chrono::nanoseconds scan_pause_after(std::chrono::nanoseconds used) {
  return std::max<std::chrono::nanoseconds>(kLeastScanPause, 100 * used);
}

/// Whether `pid` is `ancestor` or descends from it.
bool descends_from(pid_t pid, pid_t ancestor);

}  // namespace drover
