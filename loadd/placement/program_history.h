// What programs are like that jobs start over and over, so that the next run of one can be placed
// before it has shown itself: a compiler that has needed seconds each time will need them again.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>

#include "common/local/local.pb.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/run_watch.h"

namespace drover {

class ProgramHistory {
 public:
  /// A program that a process runs.
  struct Run {
    double used = 0;      ///< CPU seconds since it began
    double expected = 0;  ///< that it takes as a rule; 0 if no run of it has ended
    bool placed = false;  ///< nothing is to be decided about its start any more
  };

  /// Takes migrated's list of jobs: a process that is not in it has ended. Whether one that a job
  /// has started is new in it.
  bool update(const local::JobList& list);

  /// What a process of the last list runs.
  Run run_of(pid_t pid) const;
  /// Adds what is known of its run, and of those before, to the figures of such a process.
  void complete(JobFigures& job) const;
  /// Its start is done with: it has been moved, or stays for now.
  void placed(pid_t pid);

  /// Of so many programs at most something is remembered.
  static constexpr std::size_t kMostPrograms = 1000;

 private:
  using Program = std::pair<uid_t, std::string>;
  struct Process {
    Program program;
    RunWatch run;
    double cpu = 0;  ///< seconds, of all its programs
    bool placed = false;
    bool seen = false;  ///< in the present list
    bool has_left = false;
    bool is_away = false;  ///< or on its way there
    bool was_forced_home = false;
  };
  struct Past {
    double mean = 0;
    std::uint64_t last = 0;           ///< when it last ended, counted in ends
    bool has_left = false;            ///< nodes have its files
    std::optional<double> stay = {};  ///< RunWatch::mean_stay of the last run that has left
  };

  /// Whether the process is a new one.
  bool take(const local::Job& job);
  Process begun(const local::Job& job, bool is_new, bool placed) const;
  void ended(const Process& process);

  std::unordered_map<pid_t, Process> processes_;
  std::map<Program, Past> past_;
  std::uint64_t ends_ = 0;
  bool first_ = true;
};

}  // namespace drover
