// How a job has ended, beyond its exit status.
#pragma once

#include <sys/types.h>

#include <string>

namespace drover::mosrun {

struct JobEnd {
  int wait_status = 0;
  std::string lost_on{};  ///< the node with which one of its processes was lost, or empty
  /// It has not finished, and its checkpoints are of use: it was stopped at one, or lost, or could
  /// not be restarted.
  bool can_go_on = false;
  std::string restart_obstacle{};  ///< of one that was lost: what a restart might do twice
};

inline constexpr char kUnknownNode[] = "unknown";

/// Asks migrated about the job of `pid`, which has ended. If that does not say, one that was killed
/// is taken for lost, with kUnknownNode.
JobEnd end_of_job(const std::string& run_dir, pid_t pid, int wait_status);

/// Ends this process by the signal in `wait_status`, or gives the exit status in it.
int end_like(int wait_status);

}  // namespace drover::mosrun
