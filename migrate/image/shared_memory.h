// Shared writable memory of a process that is to leave.
//
// What nobody else has or can get moves like other memory, also if the process has mapped it more
// than once (shared_objects.h): MAP_SHARED | MAP_ANONYMOUS (mmap(2)), and memfds (memfd_create(2))
// and removed files on tmpfs of which there is no descriptor any more. Only what the process forks
// can have those, too. It stays shared: a process comes home to fork, and shares it then. All
// other stays home, if it is little, as semaphores and counters are: the program's instructions
// that touch it are executed there (remote-syscall/memory_access.h). Others may come to have a file
// with a name, one with a descriptor (by /proc/PID/fd: proc(5)), or a System V segment (shmat(2):
// also when it was removed), at any time.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/process/memory/memory_map.h"
#include "remote-syscall/table/home_pages.h"

namespace drover {

/// Whether an area is of a kind that may move if nobody else has it.
bool may_be_unshared(const MemoryArea& area);
/// Whether it is of a memfd or of MAP_SHARED | MAP_ANONYMOUS. These have no file system that could
/// fill up.
bool is_unnamed_memory(const MemoryArea& area);

/// Tells which of a process's memory others have.
class OthersWithMemory {
 public:
  explicit OthersWithMemory(pid_t pid) : pid_(pid) {}

  /// Marks the areas that are to stay home; refuses what can neither stay nor move.
  /// Asked again of the same process, it looks only at processes that are new: those that
  /// were there cannot have got any since. EACCES: nobody is known to have any of what would go,
  /// but not all could be looked at.
  Status mark(std::vector<MemoryArea>& areas);

 private:
  using Process = std::pair<pid_t, std::uint64_t>;         // and when it began
  using FileId = std::pair<std::uint64_t, std::uint64_t>;  // device, inode
  struct Object;
  struct Sought {
    std::set<std::uint64_t> devices;
    bool may_be_open = false;
  };
  /// Sets Object::may_move, and looks for those that may. Gives why not all could be looked at.
  Result<std::optional<Error>> find_owners(std::map<FileId, Object>& objects);
  Status look_for(const std::vector<const MemoryArea*>& areas, std::optional<Error>& unknown);
  bool look_at(pid_t other, const Sought& sought, std::optional<Error>& unknown);
  std::optional<Error> why_it_stays(const Object& object) const;

  pid_t pid_;
  std::set<FileId> files_;         // that were looked for
  std::set<FileId> shared_;        // of these: others have them
  std::set<FileId> open_;          // of these: the process itself has a descriptor
  std::set<Process> without_;      // any of the others
  std::optional<pid_t> receiver_;  // of a descriptor that is still in a socket
};

}  // namespace drover
