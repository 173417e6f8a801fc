// Pid 1 of a task. As root it mounts the view and forks the first process; both then become the
// job's user, and only then read what the task is. When the server hangs up it exits, and the
// kernel kills the task (pid_namespaces(7)).
#pragma once

#include "migrate/tasks/sandbox/launcher.h"

namespace drover::tasks {

/// In new pid and mount namespaces. `users`: the user namespace to join.
[[noreturn]] void run_task_init(LocalSocket server, const TaskUser& user, const OwnedFd& users,
                                const TaskPids& pids);

}  // namespace drover::tasks
