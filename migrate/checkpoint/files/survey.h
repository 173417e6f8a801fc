// What the processes of a job have open and mapped, from /proc (proc_pid_fd(5), proc_pid_fdinfo(5),
// proc_pid_maps(5)); and what of that no checkpoint can hold, in words.
#pragma once

#include <fcntl.h>
#include <sys/types.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "common/result.h"
#include "migrate/checkpoint/manifest.pb.h"

namespace drover::checkpoint {

/// Of open(2): a stream that differs in these cannot stand in for the job's.
inline constexpr int kComparedFlags = O_ACCMODE | O_APPEND;

/// As StreamUse::stream: a pipe or socket that mosrun had beside its standard streams.
inline constexpr std::uint32_t kNoStream = 3;

JobFile::Kind kind_of_mode(mode_t mode);
/// Whether its contents are made up when they are read.
bool is_of_kernel(const std::string& path);

struct FileUse {
  JobFile::Kind kind = JobFile::REGULAR;
  bool written = false;
  bool in_place = false;    ///< not only at its end
  bool has_offset = false;  ///< not only with O_APPEND
  bool mapped = false;      ///< for writing
  bool executed = false;
  bool closed = false;  ///< as in a JobFile, like the next two
  bool own = false;
  bool listed = false;
  /// The job has had it open for writing since the last checkpoint, and no write was seen. On
  /// tmpfs, one through a mapping may leave its times as they are.
  bool was_perhaps_mapped = false;
  bool is_near = false;  ///< in one of the job's directories, and not hidden
  /// The descriptors for it, if it is one of mosrun's standard streams.
  std::vector<StreamUse> streams{};
};

struct Survey {
  std::vector<pid_t> processes;          ///< that have not exited
  std::map<std::string, FileUse> files;  ///< by path; not those that are deleted, or the kernel's
  std::vector<StreamUse> streams;        ///< terminals, pipes, sockets, and files without a name
  /// The paths of the streams, by the keys under which CRIU must be told of them.
  std::map<std::string, std::string> external;
};

/// Of `root` and all that descend from it. It is exact only while they stand still; with
/// `are_frozen` they do, held by CRIU, and what cannot be looked at is an error. An obstacle is
/// kUnmovable.
Result<Survey> survey_job(pid_t root, const local::CheckpointPlan& plan, bool are_frozen);

/// Of the process now. It asks no file system.
bool has_network_socket(pid_t pid);

/// Which of the files that the job writes others have open for writing, too, and which of its FIFOs
/// others have open at all. Its ancestors wait for it, and do not count; nor do processes of other
/// users, which cannot be seen.
std::set<std::string> shared_with_others(pid_t root, const std::map<std::string, FileUse>& files);

}  // namespace drover::checkpoint
