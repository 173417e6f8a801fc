// Passes a signal on to a job, unless that has got it already.
//
// The witness is a process in our group that blocks signals. One that it has got as well was sent
// to the group, and so has reached the job. The kernel signals a group's newest member first
// (attach_pid() in kernel/pid.c).
#pragma once

#include <sys/types.h>

#include "common/owned_fd.h"

namespace drover::mosrun {

class GroupWitness {
 public:
  /// The signals must be blocked already.
  GroupWitness();
  GroupWitness(const GroupWitness&) = delete;
  GroupWitness& operator=(const GroupWitness&) = delete;
  ~GroupWitness();

  void pass_on(int signal, pid_t sender, pid_t job) const;

 private:
  bool has_got(int signal) const;
  [[noreturn]] static void serve(const OwnedFd& socket);

  OwnedFd socket_;
  pid_t pid_ = -1;
};

}  // namespace drover::mosrun
