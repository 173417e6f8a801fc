// The jobs of this node, for mosmon's second page: where they are, since when, and why there.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/local/local.pb.h"
#include "common/process/arguments.h"

namespace drover::mosmon {

using WallTime = std::chrono::system_clock::time_point;

/// Names a process for good, which its pid alone does not.
struct ProcessId {
  pid_t pid = 0;
  std::uint64_t start_ticks = 0;  ///< since boot (proc_pid_stat(5))

  bool operator==(const ProcessId&) const = default;
};

/// A job as migrated tells of it.
struct ToldJob {
  local::Job job;
  WallTime started;  ///< its process, as the kernel has it
  std::uint64_t start_ticks = 0;
  Arguments arguments{};
};

struct JobRow {
  local::Job job;
  std::string user;
  WallTime since;   ///< when it came to where it is
  std::string why;  ///< it is there
  ProcessId process;
  std::string command;  ///< with its arguments
};

enum class JobSort : std::uint8_t { kCpu, kSince, kWhere, kUser, kPid };
inline constexpr int kJobSorts = 5;
std::string_view sort_name(JobSort by);

/// CPU time that it has used, at home and away.
std::chrono::nanoseconds cpu_time(const local::Job& job);

/// What there is to say of each job. `moves` are those that are known, oldest first.
std::vector<JobRow> job_rows(const std::vector<ToldJob>& jobs,
                             const std::deque<local::Move>& moves);

/// Whether `filter` is in the text, whatever their capitals.
bool has_words(std::string_view text, std::string_view filter);

/// Those that have the filter's words in the pid, user, node, name or arguments, in that order: CPU
/// time and when they came with the highest first.
std::vector<const JobRow*> sorted(const std::vector<JobRow>& jobs, JobSort by, bool reversed,
                                  std::string_view filter);

}  // namespace drover::mosmon
