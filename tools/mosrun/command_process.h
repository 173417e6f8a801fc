// The process that runs one command of a file. It becomes a job by itself, since the daemons know
// a job by who connects, and reports to its parent how that went.
#pragma once

#include <sys/resource.h>
#include <sys/types.h>

#include <csignal>
#include <string>

#include "common/owned_fd.h"
#include "common/result.h"
#include "tools/mosrun/job_end.h"
#include "tools/mosrun/output.h"
#include "tools/mosrun/start.h"

namespace drover::mosrun {

/// What all commands are started with.
struct Launch {
  JobRequest job;
  std::string mosrun;  ///< the path of this program
  sigset_t blocked{};  ///< as they were when this program began, like the next
  rlimit open_files{};
};

struct CommandProcess {
  pid_t pid = 0;   ///< and its process group, by which all that it starts is reached
  OwnedFd report;  ///< readable when it has started, or never will
};

struct StartReport {
  bool started = false;
  std::string words;  ///< why not; or a warning, or nothing
};

/// Forks. The child may wait in the queue, or for a daemon that is being restarted.
Result<CommandProcess> start_command(const Launch& launch, const std::string& command,
                                     const Collected& output);
/// Likewise for a command with checkpoints in `directory`, from which it is restarted if it
/// `goes_on`. The child stays as the job's keeper, and reports once more when the job has ended.
Result<CommandProcess> start_kept_command(const Launch& launch, const std::string& command,
                                          const Collected& output, const std::string& directory,
                                          bool goes_on);
/// What such a child has said last.
JobEnd read_last_report(const OwnedFd& report, int wait_status);
/// Does not wait. Of a process that was killed before it could say anything: not started, no words.
StartReport read_report(const OwnedFd& report);

/// Whether the shell would do no more than to start one program (with redirections perhaps). Then
/// the job is that program, and not a shell that waits for it at home.
bool starts_one_program(const std::string& command);

}  // namespace drover::mosrun
