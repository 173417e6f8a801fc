// How a job has ended, beyond its exit status.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <optional>
#include <string>

#include "common/local/unknown_node.h"

namespace drover::mosrun {

struct JobEnd {
  int wait_status = 0;
  std::string lost_on{};  ///< the node with which one of its processes was lost, or empty
  /// It has not finished, and its checkpoints are of use: it was stopped at one, or lost, or could
  /// not be restarted.
  bool can_go_on = false;
  std::string restart_obstacle{};  ///< of one that was lost: what a restart might do twice
  std::string ran_on{};            ///< the node where it has used most CPU time; empty for home

  /// Whether it has exited by itself, with all its processes. A status by which a shell reports a
  /// signal counts as that signal.
  bool has_finished() const;
};

/// What to do if migrated is not there to say whether the job has lost a process.
enum class IfUnanswered {
  kTrustStatus,
  kWait,  ///< until it is back, or a blocked signal asks us to end; then as the next
  kTakeForLost,
};

/// Asks migrated about the job of `pid`, which has ended. If that does not say, one that was killed
/// is taken for lost at once, with kUnknownNode.
JobEnd end_of_job(const std::string& run_dir, pid_t pid, int wait_status,
                  IfUnanswered if_unanswered);
/// Of the first process of a job with checkpoints, if migrated has heard it.
std::optional<int> reported_wait_status(const std::string& run_dir, pid_t pid);

/// When the command of `pid` last started again, because its task was discarded; nothing if never.
std::optional<std::chrono::system_clock::time_point> last_restart(const std::string& run_dir,
                                                                  pid_t pid);

/// Ends this process by the signal in `wait_status`, or gives the exit status in it.
int end_like(int wait_status);

}  // namespace drover::mosrun
