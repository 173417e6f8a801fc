// Where Drover's lines about a process may go. Descriptor 2 is often data: it is joined with the
// output, captured by a parent, or closed and taken by the next file that the program opens. So
// only the standard error with which the job was started is written to, and what the process
// survives is said only if that is a terminal.
#pragma once

#include <sys/types.h>

#include <string>

#include "common/owned_fd.h"

namespace drover {

enum class Notice {
  kGoesOn,  ///< the process is unharmed
  kFatal,   ///< it is killed, or fails
};

/// Of a job, when it was started.
struct StandardError {
  /// Does not touch the files, which a user's file system could delay: it takes mount and inode
  /// from proc_pid_fdinfo(5).
  static StandardError of(pid_t pid);

  std::string file{};  ///< empty if not known, as for an adopted process
  bool is_output_too = false;
};

struct NoticeTarget {
  /// A descriptor of ours to which a line about the process may be written, if there is one.
  OwnedFd open(Notice notice) const;

  pid_t pid = 0;
  pid_t first_pid = 0;  ///< of its job; it may still have what `pid` has replaced
  StandardError original{};
};

}  // namespace drover
