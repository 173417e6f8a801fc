// process-holder, which keeps the processes stopped that wait for a place (docs/wide-jobs.md).
#pragma once

#include <sys/types.h>

#include <chrono>
#include <string>

#include "common/kernel_file.h"

namespace drover {

inline constexpr char kProcessHolder[] = "process-holder";
/// The thread of taskd that traces shells in a personal cluster (tasks/holder/exec_follower.h).
inline constexpr char kFollowerThread[] = "exec-follower";
/// Without an order for so long it lets all go, since migrated may be stuck.
inline constexpr std::chrono::seconds kHolderLease{3};
/// For how long a command is held at its exec, or a process is stopped for an automatic move,
/// unless it waits for memory. With the time to catch and release it, that stays under a second.
inline constexpr std::chrono::milliseconds kLongestLag{900};
/// A process that has yielded to a sibling's move runs for so long before it is stopped again.
inline constexpr std::chrono::milliseconds kLeastRunBetweenStops{250};

/// Whether that thread is one of its own, or the follower, which let go before a move. Anybody can
/// take their names, and gains only a move that fails later.
inline bool is_process_holder(pid_t tracer) {
  if (tracer == 0) return false;
  const std::string line = read_kernel_text("/proc/" + std::to_string(tracer) + "/comm");
  const std::string_view name = trimmed(line, "\n");
  return name == kProcessHolder || name == kFollowerThread;
}

}  // namespace drover
