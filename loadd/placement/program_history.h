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
#include "common/wire.h"
#include "kmod/client/kernel_accounting.h"
#include "loadd/placement/job_watch.h"
#include "loadd/placement/run_watch.h"

namespace drover {

class ProgramHistory {
 public:
  using Program = std::pair<uid_t, std::string>;

  /// A program that a process runs.
  struct Run {
    double used = 0;      ///< CPU seconds since it began
    double expected = 0;  ///< that it takes as a rule; 0 if no run of it has ended
    bool placed = false;  ///< nothing is to be decided about its start any more
  };

  /// Takes migrated's list of jobs: a process that is not in it has ended. Whether one that a job
  /// has started is new in it. `exits`: the last figures of some that have ended (job_exits.h).
  bool update(const local::JobList& list, std::span<const KernelAccounting::Exit> exits = {});

  /// Takes a process that has executed a program since that list.
  void executed(const local::Job& job);
  /// The programs that are worth a decision as soon as they are executed: their runs have computed
  /// for several times what a move costs, and have not needed home at once.
  std::vector<Program> placed_at_exec() const;
  bool is_placed_at_exec(pid_t pid) const;

  /// What a process of the last list runs.
  Run run_of(pid_t pid) const;
  /// Adds what is known of its run, and of those before, to the figures of such a process.
  /// `round_trips`: those of its siblings, for a CPU second away.
  void complete(JobFigures& job, double round_trips = 0) const;
  /// Its start is done with: it has been moved, or stays for now.
  void placed(pid_t pid);

  /// What it knows of runs that have ended, for `restore` after a restart.
  Bytes encode() const;
  Status restore(ByteView encoded);

  /// Of so many programs at most something is remembered.
  static constexpr std::size_t kMostPrograms = 1000;

 private:
  struct Process {
    Program program;
    RunWatch run;
    double cpu = 0;  ///< seconds, of all its programs
    bool placed = false;
    bool seen = false;  ///< in the present list
    bool has_left = false;
    bool is_away = false;  ///< or on its way there
    bool synchronous = false;
    bool is_final = false;  ///< it has ended, and its figures are the last
    std::uint64_t most_memory = 0;
  };
  struct Past {
    double mean = 0;
    /// Without the brief runs, such as those by which a build asks a compiler for its version.
    double mean_of_long = 0;
    std::uint64_t last = 0;    ///< when it last ended, counted in ends
    bool has_left = false;     ///< nodes have its files
    double busy = 0;           ///< mean of RunWatch::busy
    bool in_kernel = false;    ///< the last run that stayed at home mostly made calls
    int runs_to_wait = 0;      ///< after one that was forced home at once, or imported for long
    std::uint64_t memory = 0;  ///< the most that the last run had

    /// Those that are stored, in order. Each is a double there.
    static void visit_fields(auto& past, const auto& visit);
    /// CPU seconds in all, of a run that has taken `used` so far.
    double expected(double used) const;
    bool is_placed_at_exec() const;
    void take_time(const Process& process, bool is_first);
    void take_needs(const Process& process);
  };

  /// Whether the process is a new one.
  bool take(const local::Job& job);
  void take_end(const local::Job& job);
  void take_exit(const KernelAccounting::Exit& exit);
  void note_homecoming(const Process& process);
  void complete_calls(JobFigures& job, const Process& process, const Past* past,
                      double round_trips) const;
  double outlasting_time(const Process& process) const;
  void complete_by_siblings(JobFigures& job, const Process& process) const;
  const Past* past_of(const Program& program) const;
  Process begun(const local::Job& job, bool is_new, bool placed) const;
  void ended(const Process& process);

  std::unordered_map<pid_t, Process> processes_;
  std::map<Program, Past> past_;
  std::set<Program> away_;       ///< of which a run is, so that a node has their files
  std::set<Program> importing_;  ///< of which a present run has imported modules for long
  /// CPU seconds of the runs that are at work, and have outlasted what their program's past tells.
  std::map<Program, double> outlasting_;
  std::uint64_t ends_ = 0;
  bool first_ = true;
};

}  // namespace drover
