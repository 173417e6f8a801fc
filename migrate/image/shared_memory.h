// Shared writable memory of a process that is to leave.
//
// What nobody else has or can get moves like other memory: MAP_SHARED | MAP_ANONYMOUS (mmap(2)),
// and memfds (memfd_create(2)) of which there is no descriptor any more. Only what the process
// forks can have those, too. It stays shared: a process comes home to fork, and shares it then. All
// other stays home, if it is little, as semaphores and counters are: the program's instructions
// that touch it are executed there (remote-syscall/memory_access.h). Others may come to have a file
// with a name or a descriptor, or a System V segment (shmat(2): also when it was removed), at any
// time.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/process/memory/memory_map.h"

namespace drover {

/// All that stays home of one process. Each access takes a way there and back, so with more of it a
/// program would hardly get on.
inline constexpr std::uint64_t kMostMemoryAtHome = 256 << 10;

/// Whether an area is of the kind that moves if nobody else has it.
bool may_be_unshared(const MemoryArea& area);

/// Tells which of a process's memory others have.
class OthersWithMemory {
 public:
  explicit OthersWithMemory(pid_t pid) : pid_(pid) {}

  /// Marks the areas that are to stay home; refuses what can neither stay nor go. Asked again of
  /// the same process, it looks only at processes that are new: those that were there cannot have
  /// got any since. EACCES: nobody is known to have any of what would go, but not all could be
  /// looked at.
  Status mark(std::vector<MemoryArea>& areas);

 private:
  using Process = std::pair<pid_t, std::uint64_t>;  // and when it began
  struct Sought {
    std::uint64_t device = 0;  // that all such memory is on
    bool has_memfd = false;
  };
  /// Gives why not all could be looked at, if so.
  Result<std::optional<Error>> look_for(const std::vector<MemoryArea>& areas);
  bool look_at(pid_t other, Sought sought, std::optional<Error>& unknown);

  pid_t pid_;
  std::set<std::uint64_t> inodes_;  // that were looked for
  std::set<std::uint64_t> shared_;  // of these: others have them
  std::set<Process> without_;       // any of the others
};

}  // namespace drover
