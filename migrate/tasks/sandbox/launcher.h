// The part of task-host that stays root. It takes only the fixed records below, from its own
// server.
//
// A task cannot live in a body's sandbox (migrate/guest/sandbox/sandbox.h): to show the owners of
// home's files, its user namespace must map every ID, so it has to belong to root. And only root
// may register a file for passthrough (the kernel's filesystems/fuse-passthrough.rst). On a
// personal node it is root only in a user namespace, and does without both (single_id.h).
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/local/socket.h"
#include "common/process/time/clock_offsets.h"

namespace drover::tasks {

/// Where a task has the proc(5) of its own processes. The rest of /proc is home's.
inline constexpr char kOwnProc[] = "/proc/.task";

/// By this extended attribute of any file, the view tells init home's struct statfs. FUSE's own has
/// neither type nor flags.
inline constexpr char kFileSystemAttribute[] = "system.drover_statfs";
/// By asking for these, init tells the view what FUSE does not pass on: a thread asks for its
/// offset in the file, or is about to splice from it.
inline constexpr char kOffsetAttribute[] = "system.drover_offset";
inline constexpr char kSpliceAttribute[] = "system.drover_splice";
/// Likewise that it is about to ask for the file's status. An Asker and the thread's ID follow.
inline constexpr std::string_view kStatusAttribute = "system.drover_status.";
enum class Asker : char {
  kProgram = 'p',
  kStartingProgram =
      's',  ///< for the first time, as cat(1) and grep(1) do to compare it with their input
  kLibrary = 'l',
};

/// In a task's user namespace the job's ID and the throwaway one trade places.
struct TaskIds {
  std::uint32_t outer = 0, uid = 0, gid = 0;

  /// On a personal node, where `outer` is kOnlyId.
  bool is_single() const { return outer == 0; }
  std::uint32_t node_uid(std::uint32_t id) const { return traded(id, uid); }
  std::uint32_t node_gid(std::uint32_t id) const { return traded(id, gid); }
  std::uint32_t traded(std::uint32_t id, std::uint32_t jobs) const {
    return id == jobs ? outer : id == outer ? jobs : id;
  }
};

struct TaskSurroundings {
  ClockOffsets clocks;
  std::uint64_t group_count = 0;
  std::array<gid_t, 1024> groups{};
};

/// Who the tasks of a launcher are.
struct TaskUser {
  TaskIds ids;
  std::vector<gid_t> groups;  ///< as at home
};

struct TaskPids {
  pid_t first = 0;
  std::uint32_t first_child = 0;
};

/// Leaves the node's files and network, for the launcher and its server alike. `root`: any
/// directory.
Status enter_host_root(const std::string& root);
/// Serves until the server hangs up.
Status run_launcher(LocalSocket server);

/// The server's end. Any thread may use it.
class Launcher {
 public:
  explicit Launcher(LocalSocket socket) : socket_(std::move(socket)) {}

  /// First, before anything has been read from home. The caller gives up root for the uid next to
  /// the throwaway one.
  Status set_ids(const TaskIds& ids);
  /// Second.
  Status set_surroundings(const TaskSurroundings& surroundings);

  /// Gives the socket to the init of a new task (task_init.h).
  Result<LocalSocket> launch(const TaskPids& pids);
  /// Gives the backing ID of a sealed memory file on that FUSE device, or 0.
  std::uint32_t pass_through(const OwnedFd& device, const OwnedFd& content);

 private:
  LocalSocket socket_;
};

}  // namespace drover::tasks
