// mosrun as the parent of a job with checkpoints: after -R, with --on-loss=restart, and for each
// command of -S. It passes signals on, and restarts the job when a node is lost with a part of it.
#pragma once

#include <functional>

#include "tools/mosrun/checkpoints.h"
#include "tools/mosrun/job_end.h"
#include "tools/mosrun/start.h"

namespace drover::mosrun {

struct KeeperHooks {
  /// In a child: becomes the job, or gives an exit status. Without it the job is restarted.
  std::function<int()> become_job{};
  /// Called when that first restart has its turn in the queue.
  std::function<void()> placed{};
  /// Its standard streams are files that nobody else uses, and need no watch.
  bool has_own_streams = false;
  IfUnanswered if_unanswered = IfUnanswered::kTrustStatus;
};

/// So often in a row a job is restarted from the same checkpoint. More, and it is the job that
/// brings its nodes down.
inline constexpr int kMostRestarts = 10;

/// Comes back when the job has ended for good. What has gone wrong is on stderr by then. If this
/// process is killed, so is the job's first process.
JobEnd keep_job(const JobRequest& request, const Claim& claim, const KeeperHooks& hooks);

}  // namespace drover::mosrun
