// What in the memory of busy processes keeps them on a crowded home. Placement may never try to
// move one, and would then name a reason whose remedy does not help.
//
// One process is examined at a time, by a thread that is left behind if it blocks, and stands for
// all of its job that run the same program.
#pragma once

#include <chrono>
#include <future>
#include <map>
#include <optional>
#include <string>

#include "common/reason.h"
#include "migrate/process_status.h"

namespace drover {

class MemoryObjections {
 public:
  /// What is known so far; empty if that is nothing. Each call is a request to examine it.
  Why of(const std::string& job, const ProcessStatus& process);
  /// After each sample. `cpus`: this node's.
  void examine_next(double cpus);

 private:
  using Clock = std::chrono::steady_clock;
  using Program = std::pair<std::string, std::string>;  // job, command
  struct Known {
    Why why;
    Clock::time_point examined;
    Clock::time_point asked;
    pid_t pid = 0;
  };
  struct Finding {
    Program program;
    Why why;
    std::chrono::nanoseconds cpu_time;
  };

  std::map<Program, Known> programs_;
  std::future<Finding> finding_;
  Clock::time_point rests_until_;
};

}  // namespace drover
