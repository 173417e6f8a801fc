// What /proc says about a process, as far as migrated needs it: who it is, and what speaks
// against moving it (proc_pid_status(5), proc_pid_stat(5)). No memory of a job is ever read here.
#pragma once

#include <sys/types.h>

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/reason.h"
#include "common/result.h"

namespace drover {

struct ProcessStatus {
  pid_t pid = 0;
  pid_t parent = 0;
  char state = '?';               ///< as in ps: R, S, D, T, t, Z, X
  std::uint64_t start_ticks = 0;  ///< since boot: with the pid it names a process for good
  std::string command;            ///< at most 15 bytes, chosen by the process
  std::array<uid_t, 4> uids{};    ///< real, effective, saved, file system
  std::array<gid_t, 4> gids{};
  unsigned threads = 1;
  pid_t tracer = 0;
  unsigned seccomp = 0;  ///< 0 none, 1 strict, 2 filter
  unsigned seccomp_filters = 0;
  std::uint64_t permitted_capabilities = 0;
  bool nested = false;       ///< it has another pid in a namespace of its own
  bool nested_init = false;  ///< and that is 1
  bool kernel_thread = false;
  bool has_executed = false;  ///< a program, since its fork
  std::uint64_t cpu_ns = 0;   ///< user and system time
  std::uint64_t system_ns = 0;
  std::uint64_t minor_faults = 0;
  std::uint64_t children_ns = 0;  ///< of those that it has waited for
  std::uint64_t rss_bytes = 0;
  std::uint64_t rss_file_bytes = 0;  ///< of these, pages of mapped files
  std::uint64_t library_bytes = 0;   ///< code of shared libraries
  std::uint64_t swap_bytes = 0;
  bool dumpable = true;     ///< false also for what nobody but root may read
  std::string confinement;  ///< profile of an LSM, empty if there is none
  /// The user other than root who has made its user namespace, as for a rootless container.
  std::optional<uid_t> container_owner;

  /// Whose process it is: in a container it may run under a subordinate ID of that user's.
  uid_t owner() const { return container_owner.value_or(uids[0]); }
};

/// Reads /proc/PID/status, stat and attr below `root`. ESRCH if there is no such process.
Result<ProcessStatus> read_process(pid_t pid, const std::string& root = "/proc");
/// Calls to read and write.
struct Transfers {
  std::uint64_t calls = 0;
  std::uint64_t bytes = 0;
};
/// Those that it has made (/proc/PID/io); none if the kernel does not count them.
Transfers transfers_of(pid_t pid);

/// What one look at a process tells: enough to find whose it is, and cheap enough for all of them.
struct ProcessGlance {
  pid_t pid = 0;
  pid_t parent = 0;
  std::uint64_t start_ticks = 0;
  std::uint64_t cpu_ns = 0;
  std::string command{};
  bool has_executed = false;  ///< a program, since its fork
  bool has_exited = false;    ///< with all its threads, and waits to be reaped
};
/// Kernel threads count as none.
std::optional<ProcessGlance> glance_at_process(pid_t pid, const std::string& root = "/proc");
Result<std::vector<ProcessGlance>> glance_at_processes(const std::string& root = "/proc");

/// Fill in what the two files say; an error if a field that is needed is not there.
Status parse_process_status(std::string_view text, ProcessStatus& process);
Status parse_process_stat(std::string_view text, ProcessStatus& process);

/// What the administrator lets leave the node.
struct MayLeave {
  bool root = false;
  std::string profiles{};  ///< of LSMs: patterns as for fnmatch(3), separated by blanks
};

/// What speaks against moving the process, in words that lack their subject; none if it may go.
/// `tracer_is_ours`: it is held by its deputy, which is no objection.
std::vector<Why> objections_to_moving(const ProcessStatus& process, const MayLeave& allowed,
                                      bool tracer_is_ours);
/// The same for a checkpoint, from which no confinement could be restored.
std::vector<Why> objections_to_checkpoints(ProcessStatus process);
/// The refusal of a move for one of those.
Error declined(const Why& objection);

}  // namespace drover
