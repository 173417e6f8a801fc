// What programs are like that jobs start over and over, so that the next run of one can be placed
// before it has shown itself: a compiler that has needed seconds each time will need them again.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/local/local.pb.h"
#include "common/placement/program_records.h"
#include "kmod/client/kernel_accounting.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/run_watch.h"

namespace drover {

class ProgramHistory {
 public:
  using Program = std::pair<uid_t, std::string>;

  /// `records` outlive this.
  explicit ProgramHistory(ProgramRecords& records) : records_(records) {}

  /// A program that a process runs.
  struct Run {
    CpuSeconds used{};      ///< since it began
    CpuSeconds expected{};  ///< that it takes as a rule; 0 if no run of it has ended
    bool placed = false;    ///< nothing is to be decided about its start any more
  };

  /// Takes migrated's list of jobs: a process that is not in it has ended. Whether one that a job
  /// has started is new in it. `exits`: the last figures of some that have ended (job_exits.h).
  bool update(const local::JobList& list, std::span<const KernelAccounting::Exit> exits = {});

  /// Takes a process that has executed a program since that list.
  void executed(const local::Job& job);
  /// The programs that are worth a decision as soon as they are executed: their runs have computed
  /// for several times what a move costs, and have not needed home at once.
  const std::vector<Program>& placed_at_exec() const;
  bool is_placed_at_exec(pid_t pid) const;

  /// What a process of the last list runs.
  Run run_of(pid_t pid) const;
  /// Adds what is known of its run, and of those before, to the figures of such a process.
  /// `round_trips`: those of its siblings away.
  void complete(JobFigures& job, PerCpuSecond round_trips = {}) const;
  /// Its start is done with: it has been moved, or stays for now.
  void placed(pid_t pid);

 private:
  struct Process {
    ProgramOfProcess program;
    std::uint64_t key = 0;
    RunWatch run;
    double cpu = 0;  ///< seconds, of all its programs
    bool placed = false;
    bool seen = false;  ///< in the present list
    bool has_left = false;
    bool is_away = false;  ///< or on its way there
    bool synchronous = false;
    bool is_final = false;  ///< it has ended, and its figures are the last
    std::uint64_t most_memory = 0;
    pid_t parent = 0;
  };
  using Past = local::ProgramRecord::AsProcess;
  /// The present runs of a program, which count as one sample of it.
  struct Siblings {
    bool is_away = false;       ///< one is, so that a node has their files
    bool is_importing = false;  ///< one has imported modules for long
    /// Those that are at work and have outlasted what the record tells, and their CPU seconds.
    int outlasting = 0;
    double outlasting_time = 0;
  };

  /// Whether the process is a new one.
  bool take(const local::Job& job);
  void take_end(const local::Job& job);
  void take_exit(const KernelAccounting::Exit& exit);
  void note_homecoming(const Process& process);
  void complete_calls(JobFigures& job, const Process& process, const Past* past,
                      PerCpuSecond round_trips) const;
  CpuSeconds outlasting_time(const Process& process) const;
  void complete_by_siblings(JobFigures& job, const Process& process) const;
  const Past* past_of(std::uint64_t key) const;
  Process begun(const local::Job& job, bool is_new, bool placed) const;
  void ended(const Process& process);
  bool may_import_like_others(const Process& process) const;
  Siblings siblings_of(const Process& process) const;

  std::unordered_map<pid_t, Process> processes_;
  ProgramRecords& records_;
  std::unordered_map<std::uint64_t, Siblings> siblings_;
  std::set<std::string> jobs_with_tasks_;  ///< in the present list
  /// What `placed_at_exec` gives. It is made anew when a record has changed.
  mutable std::optional<std::vector<Program>> at_exec_;
  bool first_ = true;
};

}  // namespace drover
