// mosrun -S: the commands of a file, several at a time.
#pragma once

#include <cstddef>
#include <optional>
#include <string>

#include "tools/mosrun/job_log.h"
#include "tools/mosrun/result_files.h"
#include "tools/mosrun/start.h"
#include "tools/mosrun/time_limit.h"

namespace drover::mosrun {

struct BatchOptions {
  std::string path;  ///< "-": standard input
  std::size_t at_once = 1;
  std::string joblog{};
  Resume resume = Resume::kNo;
  std::size_t tries = 0;  ///< --retries; 0: not given
  bool group = false;
  bool keep_order = false;
  TimeLimit time_limit{};
  std::optional<ResultFiles> results{};
};

/// Runs the commands as jobs, and says on stderr which did not succeed. A signal that would end
/// this process ends them all first. Returns the exit status: 1 if any did not succeed. `mosrun` is
/// the path of this program.
int run_command_file(const JobRequest& request, const BatchOptions& options,
                     const std::string& mosrun);

}  // namespace drover::mosrun
