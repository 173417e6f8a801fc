// What a held process is, from /proc, and whether it can be a task.
#pragma once

#include "migrate/tasks/fresh_process.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

struct Description {
  /// Of arguments and environment together: more than xargs(1) uses.
  static constexpr std::size_t kMostWordBytes = 160 << 10;

  wire::AgentOrder order;
  std::vector<OwnedFd> descriptors;
  /// uid, gid and groups
  std::vector<id_t> ids;
};

/// Only Start::arguments, of a process that need not be held.
std::string arguments_of(pid_t pid);
/// All zeros if that is not known.
wire::FileId executable_of(pid_t pid);

/// An error says why it is no task. An agent acts in its place, so it must be a plain process of
/// `owner`'s: with taskd's namespaces, root and filters, and without privileges.
Result<Description> describe_process(const FreshProcess& process, uid_t owner);

}  // namespace drover::tasks
