// What single processes did with the CPUs: who tells it.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <string_view>

#include "loadd/sensors/kernel_files.h"

namespace drover {

/// In nanoseconds, of all threads of a process.
struct CpuDemand {
  std::uint64_t ran = 0;
  std::uint64_t waited = 0;  ///< ready to run, but without a CPU; also while a quota was used up

  CpuDemand& operator+=(const CpuDemand& other) {
    ran += other.ran;
    waited += other.waited;
    return *this;
  }
};

/// What a counter has grown by; nothing if it has gone back.
CpuDemand grown(const CpuDemand& before, const CpuDemand& now);

/// What is remembered of a process between two looks at it.
struct SeenProcess {
  std::map<pid_t, CpuDemand> counters;  ///< by thread, or one for all: its source's own affair
  std::uint64_t clock = 0;
  std::uint64_t look = 0;  ///< the number of the last one
  CpuDemand last;          ///< between the last two looks
};

/// A source of it. mos_acct (mos_acct_times.h) where a node has it, else proc.
class ProcessTimes {
 public:
  virtual ~ProcessTimes() = default;

  /// Puts what the process did since the last look into `seen.last`, everything if `seen` is new.
  /// False: this source tells nothing any more, of any process.
  virtual bool look(pid_t pid, SeenProcess& seen) = 0;
  virtual std::string_view name() const = 0;
};

/// By /proc/PID/task/TID/schedstat, which everybody may read.
std::unique_ptr<ProcessTimes> proc_times(const KernelFiles& files);

}  // namespace drover
