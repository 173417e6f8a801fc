// How a process becomes a job, and then the job's program.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/cpu/features.h"
#include "common/local/client.h"
#include "common/local/protection.h"
#include "common/local/restart.pb.h"
#include "common/local/task_mode.h"

namespace drover::mosrun {

/// What the options say of a job.
struct JobRequest {
  enum class Start {
    kHome,
    kNode,   ///< on `node`
    kBest,   ///< on the best node that there is now
    kQueue,  ///< likewise, as soon as there is room
  };

  std::string run_dir;
  Start start = Start::kHome;
  std::string node;
  std::vector<std::string> only_nodes;
  bool never_automatic = false;
  std::uint64_t memory_bytes = 0;
  std::uint32_t cpus = 0;
  std::uint32_t priority = 0;
  std::string on_loss;
  bool keep_memory = false;
  bool synchronous = false;
  ProtectMode protect = ProtectMode::kOn;
  TaskMode tasks = TaskMode::kOff;
  bool is_line = false;         ///< of -S
  std::string cpu;              ///< a level's name, kNativeCpu, or empty
  bool patient = false;         ///< it waits for a migrated that is being restarted
  std::string checkpoint_dir;   ///< -C or -R, as claim_directory has made it; or empty
  bool forces_restart = false;  ///< --force
  /// -A; if it is not given, the default, or for a restart what it was.
  std::optional<std::chrono::milliseconds> checkpoint_interval;
  /// Not this process becomes the job, but that one.
  std::optional<restart::Restored> restored;
};

/// One line on stderr.
void say(const std::string& what);

/// The connections are to stay open until the exec, which tells the daemons that the program has
/// started.
struct Admission {
  std::optional<LocalClient> loadd;
  LocalClient migrated;
  std::string warning;  ///< if it starts at home though it was to start elsewhere
  CpuFeatures masked;   ///< that its libraries are not to use
};

/// A node, and the connection over which loadd gave it.
struct Place {
  std::string node;  ///< empty: home
  std::optional<LocalClient> loadd;
  std::string why_home;  ///< if it was to be another one
};

/// The nodes as loadd knows them now; none if it does not say.
std::vector<local::Node> known_nodes(const JobRequest& job);

/// The two steps of `admit`.
Result<Place> choose_place(const JobRequest& request, const std::vector<std::string>& command);
Result<Admission> register_job(const JobRequest& request, Place place);

/// Finds a place for this process, in the queue if it is to wait there, and makes it a job.
/// `command` is shown in the queue. Without `moves` it is not sent to that place.
Result<Admission> admit(const JobRequest& request, const std::vector<std::string>& command,
                        bool moves = true);

/// Comes back only if that fails: with the exit status, after saying why on stderr.
int execute(std::vector<std::string> command, const CpuFeatures& masked);

/// Makes this process a job and has it execute `command`. Comes back only if that fails: with the
/// exit status, after saying why on stderr.
int become_job(const JobRequest& request, const std::vector<std::string>& command);

}  // namespace drover::mosrun
