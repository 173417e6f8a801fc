// The most memory that the processes of a job have had together, with shared pages counted once.
//
// At home that is the sum of their proportional sizes (smaps_rollup in the kernel's
// filesystems/proc.rst). For these the kernel walks their page tables under their locks, so they
// are read by a thread, and only if the sum of the resident sizes exceeds the peak. A process that
// is away has its own copy of all but its mapped files, which count once for each node.
#pragma once

#include <chrono>
#include <future>
#include <map>
#include <memory>
#include <vector>

#include "migrate/migrated/jobs/jobs.h"

namespace drover {

class PeakMemory {
 public:
  struct Process {
    pid_t pid = 0;
    pid_t parent = 0;
    std::uint64_t rss_bytes = 0;
    std::string away_on{};         ///< empty at home
    std::uint64_t file_bytes = 0;  ///< of `rss_bytes`, if it is away
  };

  /// Takes all processes of a job.
  void add(const std::shared_ptr<JobRoot>& job, const std::vector<Process>& processes);
  /// After all jobs: takes the last measurement if it is ready, and starts the next if it is due.
  /// It rests for longer on a node whose `cpus` are less than one.
  void measure(double cpus);

 private:
  using Clock = std::chrono::steady_clock;
  struct Sum {
    std::weak_ptr<JobRoot> job;
    std::vector<Process> at_home{};
    std::uint64_t bytes = 0;
    std::uint64_t most_bytes = 0;  ///< if nothing were shared
  };
  struct Measured {
    std::vector<Sum> sums;
    Clock::time_point when;
    std::chrono::nanoseconds cpu_time{0};
  };

  std::vector<Sum> wanted_;
  std::future<Measured> measured_;
  Measured last_;
  std::map<std::weak_ptr<JobRoot>, std::uint64_t, std::owner_less<>> most_when_measured_;
  bool grows_ = false;
};

}  // namespace drover
