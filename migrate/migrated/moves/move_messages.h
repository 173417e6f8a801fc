// Telling the user of a job something, on the job's own stderr.
#pragma once

#include <sys/types.h>

#include <string>

#include "common/owned_fd.h"
#include "common/result.h"
#include "migrate/migrated/jobs/jobs.h"

namespace drover {

/// Remembers where a process's stderr goes, for use after the process has died. Of a regular file
/// the open file description itself is kept: what is said goes where the job's next line would, and
/// that goes behind it. Of anything else no writer is kept (O_PATH, open(2)): a pipe's reader sees
/// its end when the job's own writers close.
class JobStderr {
 public:
  JobStderr() = default;
  /// Of a process that is alive; it will be written to with the rights of the job's user. If it is
  /// not for such a notice, not open for writing, or of a kind that is left alone, nothing will.
  static Result<JobStderr> of(const Job& job, Notice notice);

  /// Writes "LINE\n". Never waits: what cannot be written at once is lost.
  void say(const std::string& line) const;

 private:
  JobStderr(OwnedFd kept, uid_t uid, gid_t gid) : kept_(std::move(kept)), uid_(uid), gid_(gid) {}

  OwnedFd kept_;  ///< a socket, in whose queue the descriptor is
  uid_t uid_ = 0;
  gid_t gid_ = 0;
};

}  // namespace drover
