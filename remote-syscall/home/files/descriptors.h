// The descriptors of processes at home, and who shares them (proc_pid_fd(5), kcmp(2)).
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <optional>
#include <vector>

namespace drover {

/// The numbers that are open, in order. Nothing if they cannot be read, or are more than `most`.
std::optional<std::vector<int>> open_descriptors(pid_t pid, std::size_t most);

/// Whether two descriptors are of one open file description.
bool is_same_description(pid_t pid, int fd, pid_t other_pid, int other_fd);

/// The other processes with which `pid` may have its memory or its descriptor table in common: all,
/// unless it is a new program. Then threads may be among them, also its own.
std::vector<pid_t> possible_clones(pid_t pid);

/// Whether another process has the same table of descriptors (clone(2), CLONE_FILES), or may.
bool shares_descriptor_table(pid_t pid);

/// The processes besides `pid` and ourselves that have its descriptor's open file description.
/// Looks at all descriptors of all processes.
std::vector<pid_t> other_holders(pid_t pid, int fd);

}  // namespace drover
