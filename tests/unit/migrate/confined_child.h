// What a system call gives under one of the product's seccomp filters.
#pragma once

#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "common/result.h"

namespace drover {

/// Of a call in a child that `confine` has confined; 0 if it succeeds.
template <Status (*confine)(), class... Arguments>
int errno_when_confined(long call, Arguments... arguments) {
  const pid_t child = fork();
  if (child == 0) {
    if (!confine()) _exit(ENOTSUP);
    syscall(SYS_exit_group, syscall(call, arguments...) < 0 ? errno : 0);
  }
  int status = 0;
  return waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

}  // namespace drover
