// What /proc has said of processes that have not run since. Most processes of a large job sleep,
// hollow ones too, and loadd has them listed five times a second.
//
// Others may change a sleeper's parent, tracer and resident memory, so this is for listings only.
#pragma once

#include <chrono>
#include <optional>
#include <unordered_map>

#include "migrate/process_status.h"

namespace drover {

class SleepingProcesses {
 public:
  /// As read_process.
  Result<ProcessStatus> read(pid_t pid);
  /// As transfers_of, for one that has just been read.
  Transfers transfers(pid_t pid);
  /// Likewise find_slow_file.
  std::string slow_file(pid_t pid, const Transfers& transfers);

 private:
  struct Sleeper {
    std::int64_t runtime_ns = 0;
    ProcessStatus process;
    std::optional<Transfers> transfers = {};
    std::optional<std::string> slow_file = {};
  };

  std::unordered_map<pid_t, Sleeper> sleepers_;
  std::chrono::steady_clock::time_point cleared_at_;
};

}  // namespace drover
