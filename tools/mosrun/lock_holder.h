// The process that holds the lock of a job's directory (mosrun -C, -R), and is no part of the job.
#pragma once

#include "common/owned_fd.h"
#include "common/result.h"
#include "tools/mosrun/start.h"

namespace drover::mosrun {

/// Has the lock held until this process and all of the job have ended.
///
/// If this process `becomes_job`, no mosrun is left to see how the job ends, so the holder notes
/// whether it has finished. It is not the parent. It has the wait status from /proc/PID/stat while
/// the process is a zombie (proc_pid_stat(5)), and afterwards from its pidfd (PIDFD_INFO_EXIT in
/// include/uapi/linux/pidfd.h, Linux 6.15) or else from migrated.
Status hold_for_job(const JobRequest& job, const OwnedFd& lock, bool becomes_job);

}  // namespace drover::mosrun
