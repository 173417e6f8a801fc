// mosrun --joblog: a line for each command that has ended, in the format of GNU parallel
// (parallel(1), --joblog), so that either can resume what the other has begun.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <string>
#include <utility>

#include "common/owned_fd.h"
#include "common/result.h"
#include "tools/mosrun/done_commands.h"
#include "tools/mosrun/outcome.h"

namespace drover::mosrun {

enum class Resume {
  kNo,
  kUnfinished,  ///< --resume
  kFailed,      ///< --resume-failed: those that failed, too
};

class JobLog {
 public:
  /// Takes the file for this process alone. A + before its name appends. Nothing is changed in it
  /// before `begin`.
  static Result<JobLog> open(const std::string& name, Resume resume);
  Status begin();

  /// Those that are not to be run again.
  DoneCommands& done() { return done_; }
  /// Whether this is the file at `path`; "-" is standard input.
  bool is_file(const std::string& path) const;
  /// Of a command that is over, or was lost: that has the exit value -1, and is not done.
  Status add(const Outcome& outcome);

 private:
  JobLog(OwnedFd file, std::string name) : file_(std::move(file)), name_(std::move(name)) {}
  Status read_done(Resume resume);

  OwnedFd file_;
  std::string name_;
  bool regular_ = false;
  off_t kept_ = 0;              // bytes of what is there
  bool lacks_newline_ = false;  // after these
  DoneCommands done_;
};

}  // namespace drover::mosrun
