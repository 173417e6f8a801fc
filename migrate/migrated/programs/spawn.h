// Starting deputies and guests: the two programs that migrated runs, each with its own
// identity, an empty environment but for what is named here, and its end of a socket as
// descriptor 3. In a personal cluster all are the user's, without capabilities; those that serve
// other nodes are root in a user namespace that maps only that user, and end with migrated.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "common/local/socket.h"
#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

/// A program that was started. It is a child of ours until it has been waited for.
struct Spawned {
  pid_t pid = 0;
  LocalSocket socket;  ///< our end of its descriptor 3
};

struct SpawnSettings {
  std::string program_directory;  ///< where deputy and guest are
  std::string node;               ///< this node's name, which a deputy is told
  std::string fault;              ///< DROVER_FAULT, or empty
  std::string deputy_user;        ///< also the content keeper's
  std::string guest_root;         ///< a directory that guests have an empty root in place of
  std::string debug_switch;       ///< the file of DebugSwitch, which deputies and guests inherit
  bool guests_yield = false;      ///< to the node's own work, where no control group makes them
};

/// cpu.weight of a control group that nobody has given one.
inline constexpr unsigned kUsualCpuWeight = 100;

/// Whether the caller waits until the program has been executed. To join a control group can take
/// the kernel tens of milliseconds. If it does not wait, a failure shows as exit status 127.
enum class SpawnWait : bool { kNone, kForExec };

/// The directory of the program that is running (/proc/self/exe).
Result<std::string> own_program_directory();

/// Starts `deputy NODE` as settings.deputy_user with the capabilities that holding other users'
/// processes takes and no other, and with all signals blocked. It takes its control groups, its
/// niceness and the IDs of its user thread from the process `job`.
/// `digests`, `orders`: the tables of KnownDigests and OrderTable, or none.
Result<Spawned> spawn_deputy(const SpawnSettings& settings, pid_t job, const OwnedFd& digests,
                             const OwnedFd& orders, SpawnWait wait);

/// Starts `seccomp-reader PID` like a deputy, but with CAP_SYS_ADMIN.
Result<Spawned> spawn_seccomp_reader(const SpawnSettings& settings, pid_t process);

/// Starts `process-holder` like a deputy, in the deputies' control group.
Result<Spawned> spawn_process_holder(const SpawnSettings& settings);

/// Starts `guest` under the throwaway identity `outer_uid` (migrate/guest/sandbox/sandbox.h), in
/// the groups whose cgroup.procs files are `join`, as the first choice of the OOM killer
/// (guest_memory.h).
Result<Spawned> spawn_guest(const SpawnSettings& settings, uid_t outer_uid,
                            const std::vector<std::string>& join,
                            SpawnWait wait = SpawnWait::kForExec);

/// Starts `task-host` like a guest, but as root: it separates its privileges by itself.
Result<Spawned> spawn_task_host(const SpawnSettings& settings,
                                const std::vector<std::string>& join);

/// Starts `taskd RUN_DIR` as root, in the deputies' control group.
Result<Spawned> spawn_taskd(const SpawnSettings& settings, const std::string& run_dir,
                            const std::string& state_dir);

/// Starts `checkpointer` as root. It becomes the job's user by itself: before the exec that user
/// could stop it, with our descriptors open and us waiting.
Result<Spawned> spawn_checkpointer(const SpawnSettings& settings);

/// Makes the directory of the content cache or the spool, settings.deputy_user's own, if it is not
/// there.
Status make_deputies_directory(const SpawnSettings& settings, const std::string& directory);

/// Makes a file that only deputies and root can open, if it is not there.
Status make_deputies_file(const SpawnSettings& settings, const std::string& path);

/// Starts `contentd`, the keeper of the content cache, as settings.deputy_user and without any
/// capability.
Result<Spawned> spawn_content_keeper(const SpawnSettings& settings, const std::string& directory,
                                     std::uint64_t limit_bytes, bool offers_own_files);
/// Starts `contentd --lend` under a throwaway uid, which owns nothing.
Result<Spawned> spawn_content_lender(const SpawnSettings& settings, uid_t uid);

}  // namespace drover
