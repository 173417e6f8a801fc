// Where a user's personal clusters (docs/personal-clusters.md) keep their files on this machine,
// and how the tools find one.
//
// Home directories are often small and shared by NFS, so the files are on a local disk. Each node
// that runs here has a numbered *slot*, whose caches the next node takes over.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "common/result.h"

namespace drover {

/// Names the configuration file of all tools. A job with a cluster of its own has it set.
inline constexpr char kConfigVariable[] = "DROVER_CONFIG";
/// Replaces /var/tmp/drover-UID.
inline constexpr char kDirectoryVariable[] = "DROVER_DIR";
/// Has the pid of the job-parent that a process descends from.
inline constexpr char kParentVariable[] = "DROVER_PARENT";

/// Empty if it is not set.
std::string variable(const char* name);

std::string personal_directory();
/// Whether it exists, is this user's, and is closed to others. Anybody can take its name first.
bool is_personal_directory_safe();

/// Where that job-parent listens.
std::string parent_socket_path(pid_t parent);

struct PersonalSlot {
  std::string directory;

  static PersonalSlot numbered(unsigned number);
  std::string run_dir() const { return directory + "/run"; }
  std::string config() const { return run_dir() + "/drover.conf"; }
  /// Where the borrowd of a cluster's home listens.
  std::string socket() const { return run_dir() + "/borrowd.sock"; }
  /// Has the ID of the Slurm job that home runs in, or is empty.
  std::string job_file() const { return run_dir() + "/slurm-job"; }
  /// Exists if the cluster lasts until mosctl release, and not just for one job.
  std::string lasting_file() const { return run_dir() + "/lasting"; }
  bool is_lasting() const;
};

/// Whether this machine is a member of an installed cluster, or is configured as one.
bool has_installed_node();
/// For a tool that finds neither kind of cluster.
Error no_cluster();

/// A running cluster whose home is here; one that lasts is preferred. Within a Slurm job only that
/// job's clusters count, so that its work stays in its accounting.
std::optional<PersonalSlot> find_personal_cluster();

/// kernel.yama.ptrace_scope; 0 without Yama.
unsigned yama_scope();

}  // namespace drover
