// mosrun -C and -R: the job's directory, and what migrated is told to do with it.
#pragma once

#include <chrono>
#include <string>

#include "common/local/local.pb.h"
#include "common/owned_fd.h"
#include "common/result.h"
#include "tools/mosrun/job_end.h"
#include "tools/mosrun/start.h"

namespace drover::mosrun {

inline constexpr std::chrono::minutes kUsualInterval{30};

/// The value of -A: a decimal number, up to a year.
Result<std::chrono::milliseconds> parse_minutes(const std::string& text);

/// While its lock is open, no other mosrun starts or restarts a job in the directory. That holds on
/// other nodes too if their file system has locks, as NFS does.
struct Claim {
  OwnedFd lock;
  local::CheckpointSetting setting;
};
enum class Purpose { kStart, kRestart };

/// Makes `job.checkpoint_dir` absolute. To start, the directory is created, and must hold no
/// checkpoint: that of a week's work is not to be replaced by mistake. To restart, its job
/// must not have finished: that would take back its results.
Result<Claim> claim_directory(JobRequest& job, Purpose purpose);
/// Waits until nothing of the directory's job runs any more; an error if that takes longer.
Result<local::CheckpointSetting> await_unused(const JobRequest& job,
                                              std::chrono::milliseconds patience);
/// The exit status is written into the lock file. A new file could come after the job's end, and
/// get in the way of a script that removes the directory then.
void note_if_finished(const OwnedFd& lock, const JobEnd& end);
/// Inside another job: keeps this process and its helpers at home, where the loss of a node does
/// not end them.
void stay_at_home(const JobRequest& job);

/// With this process's descriptors.
local::CheckpointPlan plan_of_checkpoints(const JobRequest& job);

/// mosrun -S: makes the directory of one command. True if the command is to go on from a checkpoint
/// in it; an error if there is one that it may not go on from, or that is another command's.
Result<bool> prepare_command_directory(const std::string& directory, const std::string& command,
                                       bool may_go_on);
/// What restarts have replaced stays in it.
void remove_command_directory(const std::string& directory);

}  // namespace drover::mosrun
