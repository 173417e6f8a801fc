// The process that executes on the node what the held process has executed at home.
#pragma once

#include "migrate/tasks/sandbox/launcher.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

/// Reads a Start with its streams from `init`. Comes back only if it fails, with an errno.
int become_first_process(LocalSocket& init, const TaskIds& ids);

/// Whether this node has SELinux.
bool has_node_labels();

/// What a process of this node can have of home's limit. Cores are never dumped here.
rlimit limit_on_node(int resource, const rlimit& at_home);

}  // namespace drover::tasks
