// The figures of this node's jobs, from what migrated says about them once a second.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/cpu/level.h"
#include "common/local/local.pb.h"
#include "common/placement/program_key.h"
#include "common/reason.h"
#include "loadd/node_vector.h"
#include "loadd/placement/quantities.h"

namespace drover {

/// A reason is cut to so many bytes where it is stored or passed on.
inline constexpr std::size_t kMostBytesOfReason = 500;

/// A process that gets less of a CPU sleeps, or does nothing but call home.
inline constexpr Cpus kAwake{0.02};
/// After so many CPU seconds a program does not only wait for others that it has started.
inline constexpr CpuSeconds kHasShownItself{0.05};

/// A stay that ends within so much of its process's CPU time was one of a start. Imports and set-up
/// say nothing of the work that follows.
inline constexpr CpuSeconds kLongestStart{2};

/// By the CPU seconds that one pid has had at two looks. Those of one process are put together
/// from home's and its guest's, and may go back a little.
inline bool is_another_process(double cpu_before, double cpu_now) {
  constexpr double kJitter = 0.1;
  return cpu_now < cpu_before - kJitter;
}

/// To find that a page is as a sibling has it takes this part of the CPU time of sending it.
inline constexpr double kComparedPerSent = 0.25;

/// What keeps a process at home whose moves have lost (stay_accounts.h).
struct Debt {
  bool is_own = false;  ///< or else of its siblings, or of earlier jobs
  CpuSeconds until_next_try{};
  Why obstacle{};  ///< why the last move has failed, if it has
};

/// One of this node's jobs, as placement sees it.
struct JobFigures {
  pid_t pid = 0;
  uid_t uid = 0;
  std::string job;            ///< the ID of the job that it belongs to, or empty
  std::uint64_t program = 0;  ///< as in ProgramKey; 0 if that is not known
  std::string where;          ///< the node that it runs on, this one's name if at home
  bool at_home = false;
  bool settled = true;         ///< at home or away: not on its way, held or lost
  bool is_task = false;        ///< nothing is known of what it uses until it ends
  bool is_brief = false;       ///< it is expected to end at once, whatever its program takes
  Cpus cpus{};                 ///< that it used over the last seconds
  Seconds span{};              ///< these seconds; 0 if nothing is known yet
  unsigned threads = 0;        ///< that it has, working or not; 0 if that is not known
  CpuSeconds lived{};          ///< since it started
  CpuSeconds promised{};       ///< that its program takes as a rule, or 0
  PerCpuSecond calls{};        ///< round trips home, made or expected
  PerCpuSecond file_calls{};   ///< that a node answers itself
  PerCpuSecond file_bytes{};   ///< that cross the link, or would
  Cpus served{};               ///< that home uses for it while it is away
  double first_lookups = 0;    ///< round trips that a move would add to its start
  std::uint64_t memory = 0;    ///< bytes that it has
  std::uint64_t of_files = 0;  ///< of these, those that a node may have in its cache
  std::uint64_t lacking = 0;   ///< of its files, those that a node is expected not to have
  std::uint64_t room = 0;      ///< bytes that it must have room for (mosrun -m), or 0
  pid_t root_pid = 0;          ///< of the process that mosrun became
  Resources reserved{};        ///< by that job
  bool never_automatic = false;
  bool best = false;                     ///< mosrun -b: it was placed when it started
  Seconds watched{};                     ///< since it was first seen
  std::vector<std::string> only_nodes;   ///< empty: any
  std::optional<CpuLevel> level;         ///< nothing: that of its home
  std::vector<std::string> unfit_nodes;  ///< that lack an instruction of its program
  /// Since its last move, or move that failed; nothing if there was none.
  std::optional<Seconds> since_move;
  bool was_forced_home = false;  ///< that move was by a call of its own
  std::optional<bool> working;   ///< it wants a CPU at this moment
  /// How long it could be away before it needs home again; nothing if it never has.
  std::optional<CpuSeconds> stay;
  /// That is only for its children, which a node may well let it start from there.
  bool may_spawn_away = false;
  bool has_sibling_away = false;
  bool is_importing = false;      ///< it is at home, and keeps loading libraries and reading files
  bool is_mostly_system = false;  ///< it is at home, and has spent much of its start in the kernel
  bool waits_for_memory = false;  ///< it is stopped at home, and is to be moved at any cost
  double siblings = 1;            ///< with itself: those that would need the same files on a node
  std::optional<Debt> debt;
  std::optional<CpuSeconds> lost_lately;  ///< by home on its stay, if that is to end

  pid_t parent = 0;
  std::uint64_t inherited = 0;  ///< of `memory`, what its siblings have, too, since their fork
  Share brings_base{1};         ///< how likely it is the first of them on its node

  /// Bytes that a move has to carry, with its share of what the node lacks of its files and its
  /// base.
  double carried() const {
    return static_cast<double>(memory - of_files) - spared() +
           static_cast<double>(lacking) / siblings;
  }
  /// Bytes that would cost as much CPU time to send as its move does.
  double handled() const { return carried() + kComparedPerSent * spared(); }
  double spared() const { return static_cast<double>(inherited) * (1 - brings_base); }
};

/// What a process runs. The script of an interpreter is not told while that is away or exits.
struct ProgramOfProcess {
  uid_t uid = 0;
  std::string command;
  std::uint64_t script = 0;

  static ProgramOfProcess of(const local::Job& job) {
    return {job.uid(), job.command(), job.script()};
  }
  /// Of its record.
  std::uint64_t key() const { return ProgramKey::program_of(uid, command) + script; }
  bool is_run_by(const local::Job& job) const {
    return job.uid() == uid && job.command() == command &&
           (job.script() == 0 || job.script() == script);
  }
};

/// What can be told of a job by one look at it.
JobFigures figures_of(const local::Job& job);

/// Turns successive answers to ListJobs into figures: rates come from differences.
class JobWatch {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// The jobs that run, given migrated's list of `now`. A job that was not there in the list before
  /// has used its CPU time since; of the first list's jobs nothing is known before the second.
  std::vector<JobFigures> update(TimePoint now, const local::JobList& list);
  /// The same between two updates, without a measurement of what they use.
  std::vector<JobFigures> glance(TimePoint now, const local::JobList& list) const;

 private:
  struct Sample {
    TimePoint when;
    double cpu_seconds;
  };
  /// The counters of a job that is away.
  struct Away {
    std::uint64_t moves = 0;
    double link_bytes = 0;
    double at_home = 0;  ///< CPU seconds of its deputies and its hollow process
  };
  struct History {
    std::deque<Sample> samples;
    TimePoint since;  ///< when it was first seen
    std::optional<Away> away{};
    // These are means of what it did in a second, when it was last away.
    double cpus = 0, calls = 0, link_bytes = 0, served = 0;
    CpuSeconds lived_away{};  ///< that it had used by then

    void take_away(const local::Job& told, const JobFigures& job, double passed);
    void complete(JobFigures& job, TimePoint now) const;
  };

  void measure(JobFigures& job, History& history, const Sample& sample) const;

  std::unordered_map<pid_t, History> histories_;
  std::optional<TimePoint> last_;
};

}  // namespace drover
