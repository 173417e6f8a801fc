// The jobs of this node: processes that were started here by mosrun, and those that these
// started, wherever their bodies run now.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/cpu/level.h"
#include "common/event_loop.h"
#include "common/local/on_loss.h"
#include "common/local/protection.h"
#include "common/local/states.h"
#include "common/local/task_mode.h"
#include "common/result.h"
#include "migrate/migrated/jobs/lineage.h"
#include "migrate/migrated/programs/programs.h"
#include "migrate/notices.h"
#include "migrate/process_status.h"

namespace drover {

enum class JobState {
  kHome,
  kLeaving,  ///< from home to a node
  kAway,
  kHopping,  ///< from node to node
  kComingHome,
  kLost,  ///< its deputy died, and it with it
  kEnded,
};
JobStatus status_of(JobState state);
inline std::string_view job_state_name(JobState state) { return job_status_name(status_of(state)); }

struct JobOptions {
  bool never_automatic = false;    ///< mosrun -l
  std::uint64_t memory_bytes = 0;  ///< mosrun -m, or 0
  OnLoss on_loss = OnLoss::kHold;
  bool keep_memory = false;               ///< mosrun --keep-memory
  std::vector<std::string> only_nodes{};  ///< mosrun -j: moved automatically among these; or any
  /// Not started by mosrun: a rule of `adopt` is about this process, and not what it starts.
  bool adopted = false;
  std::string run_on{};      ///< mosrun -r: what it starts is moved there, too
  bool best = false;         ///< mosrun -b: what it starts is placed as soon as it is seen
  bool synchronous = false;  ///< mosrun --sync
  /// That its libraries keep to (mosrun --cpu); nothing: that of this node.
  std::optional<CpuLevel> cpu_level{};
  ProtectMode protect = ProtectMode::kOn;
  StandardError standard_error{};
  TaskMode tasks = TaskMode::kOff;
  bool is_wide = false;    ///< mosrun --wide
  std::string tasks_on{};  ///< mosrun -r: where all its tasks go
  std::uint32_t cpus = 0;  ///< mosrun -c, or 0

  /// To choose a node for a task counts as an automatic move.
  bool has_tasks() const {
    return tasks != TaskMode::kOff && (!never_automatic || !tasks_on.empty());
  }
};

struct CallCounter {
  std::uint64_t served = 0;
  std::uint64_t forced_home = 0;
  std::uint64_t answered_away = 0;

  CallCounter& operator+=(const CallCounter& other);
};

/// What was counted while a job was away, over all its deputies.
struct JobCounters {
  std::map<int, CallCounter> calls;  ///< by number
  std::uint64_t failed_moves = 0;
  std::uint64_t away_ns = 0;
  std::uint64_t remote_cpu_ns = 0;
  std::uint64_t charged_cpu_ns = 0;  ///< of that, what home's kernel counts as the process's
  std::uint64_t recoveries = 0;
  std::uint64_t snapshots = 0;
  std::uint64_t deputy_cpu_ns = 0;
  /// These are the present deputy's alone.
  std::uint64_t supervisor_cpu_ns = 0;
  std::uint64_t link_bytes = 0;

  JobCounters& operator+=(const JobCounters& other);
  std::uint64_t served() const;
};

struct Job {
  std::string id;  ///< 32 hexadecimal digits
  pid_t pid = 0;
  std::uint64_t start_ticks = 0;
  uid_t uid = 0;
  gid_t gid = 0;
  std::string command;
  JobOptions options;
  std::shared_ptr<JobRoot> root;           ///< null for one that was adopted
  std::shared_ptr<JobRoot> shell_command;  ///< as in Lineage::Member
  JobState state = JobState::kHome;
  std::string where;             ///< node
  std::string last_away_on;      ///< or is leaving for
  std::uint64_t epoch = 0;       ///< the last that was given out: a move that failed had one, too
  std::uint64_t body_epoch = 0;  ///< of the body that runs, or ran last
  bool silent = false;           ///< nothing has been heard of its node for a while
  /// When silent: until when it is waited for. Not known of one whose deputy is of another version.
  std::optional<std::chrono::steady_clock::time_point> held_until{};
  /// While its deputy does not respond: when that is killed (stuck_deputy.h).
  std::optional<std::chrono::steady_clock::time_point> deputy_killed_at{};
  bool loss_noted = false;   ///< see note_lost_process
  bool body_lost = false;    ///< it is about to go on at home from where it left
  bool kept = false;         ///< it could
  std::string kept_why_not;  ///< if its memory was to be kept and it could not
  bool stopped = false;      ///< by a signal, while it is away
  std::string waiting;       ///< why it is waiting for memory, if it is
  /// Of one with checkpoints: it is still mosrun, or still has the capabilities of CRIU's restore.
  bool is_starting = false;
  std::uint64_t moves = 0;
  std::uint64_t moves_before = 0;  ///< of deputies that have gone
  Why last_refusal;                ///< of a move, in words that begin with "cannot"
  std::string forced_by;           ///< what has last forced it home, until it has left again
  std::chrono::steady_clock::time_point last_move{};  ///< or move that failed; 0: there was none
  int wait_status = 0;
  std::string start_on;                   ///< mosrun -r: where it is still to be moved
  bool goes_back = false;                 ///< mosrun -l -r: it was forced home, and is to return
  std::optional<ProgramIdentity> deputy;  ///< while it has one
  std::chrono::milliseconds lease{0};     ///< that this deputy was given

  bool is_protected = false;        ///< it is expected to survive the loss of its node
  std::string unprotected_why;      ///< as its deputy last said
  std::string home_for_protection;  ///< the same, once it has come or stayed home for that
  EventLoop::Clock::time_point kept_home_at;  ///< when that was
  bool recovering = false;                    ///< its deputy is replaying it, or wants to
  std::string replay_node;                    ///< that was last asked for a place for that
  bool awaits_place = false;                  ///< that node has not answered yet

  JobCounters before;  ///< of deputies that have gone
  JobCounters now;     ///< as the present deputy last said
  double calls_per_second = 0;
  double cpus_away = 0;
  std::chrono::steady_clock::time_point counted_at{};  ///< for these two rates, like the next two
  std::uint64_t served_then = 0;
  std::uint64_t remote_cpu_ns_then = 0;
  std::uint64_t away_rss_bytes = 0;
  std::uint64_t away_file_bytes = 0;   ///< of that, pages of files, as its node last said
  std::uint64_t last_cpu_home_ns = 0;  ///< as last seen: nothing tells it of one that has gone
  std::uint64_t task_cpu_ns = 0;       ///< with that of descendants without a record

  /// It has no body that runs, or that is lost: what was said of that body counts no more.
  void forget_body() {
    silent = stopped = body_lost = kept = is_protected = recovering = false;
    unprotected_why.clear();
    kept_why_not.clear();
    waiting.clear();
  }
  void note_refusal(const std::string& target, const Error& why) {
    last_refusal = Why::of(why.within("cannot move to " + target));
  }
  bool away() const { return state == JobState::kAway; }
  /// After a replay on its `home` node it is a guest there, until it has come home.
  bool is_in_recovery(const std::string& home) const {
    return away() && (recovering || awaits_place || where == home);
  }
  bool moving() const {
    return state == JobState::kLeaving || state == JobState::kHopping ||
           state == JobState::kComingHome;
  }
  NoticeTarget notice_target() const {
    return {pid, root ? root->pid : pid, options.standard_error};
  }
  JobCounters counters() const;
  /// Of the jobs whose reports include this process.
  std::vector<JobUsage*> usages() const { return usages(shell_command); }
  /// The same of a descendant without a record, which belongs to that command of a shell.
  std::vector<JobUsage*> usages(const std::shared_ptr<JobRoot>& command) const;
  /// What the process has used at home, where the kernel counts `cpu_ns`.
  std::uint64_t used_at_home_ns(std::uint64_t cpu_ns) const;
  /// Takes what the deputy says now, and how fast calls are being forwarded.
  void count(JobCounters latest, std::chrono::steady_clock::time_point when);
  /// The deputy has gone: what it counted is kept, and the next one begins at nothing.
  void settle_counters();
};

using JobPtr = std::shared_ptr<Job>;

/// Whether the job's process is there, and is not being killed.
bool is_alive(const Job& job);
/// "job PID (COMMAND)", for the log.
std::string describe(const Job& job);

/// Knows a process by its pid and start time, so that a reused pid is nobody.
class JobRegistry {
 public:
  using ReadProcess = std::function<Result<ProcessStatus>(pid_t)>;
  /// Where jobs are written down for the next life of this daemon.
  struct Records {
    std::function<void(const Job&)> keep = [](const Job&) {};
    std::function<void(const Job&)> drop = [](const Job&) {};
  };

  /// `node` is this node's name; `read` tells about processes (read_process; tests have their own).
  JobRegistry(std::string node, ReadProcess read)
      : node_(std::move(node)), read_(std::move(read)) {}
  void keep_records(Records records) { records_ = std::move(records); }

  /// Makes the running process `pid` the root of a job. One that is a job already stays the
  /// same job, with the options of now (mosrun under mosrun).
  Result<std::shared_ptr<Job>> add(pid_t pid, const JobOptions& options);
  /// The job of `pid`: a registered one, or a descendant of one with the same uid, which then
  /// gets a record of its own with its ancestor's options.
  Result<std::shared_ptr<Job>> member(pid_t pid);
  /// The same without making a record: the job that `pid` is or descends from, which may have
  /// ended.
  Result<std::shared_ptr<const Job>> discipline_of(pid_t pid) const;
  /// The living processes of the lineage that have no record of their own and run as the user of
  /// the job that they descend from, each with that job. `wanted` chooses among these jobs.
  struct Descendant {
    ProcessStatus process;
    std::shared_ptr<const Job> ancestor;
  };
  /// `read`: instead of the registry's own.
  std::vector<Descendant> descendants(const std::function<bool(const Job&)>& wanted,
                                      const ReadProcess& read = {}) const;
  /// What loadd has last told of the nodes, and of the processes that stay at home.
  local::TellPlacement& placement() { return placement_; }
  Lineage& lineage() { return lineage_; }
  const Lineage& lineage() const { return lineage_; }
  /// The record that a process has, or null.
  std::shared_ptr<Job> find_process(const ProcessStatus& process) const;
  std::shared_ptr<Job> find(const std::string& id) const;
  /// A job of the life before.
  std::shared_ptr<Job> restore(Job job);
  /// Something about the job has changed that is to be known after a restart. One that has ended
  /// is not known any more.
  void changed(const Job& job) const {
    if (jobs_.count(job.id)) records_.keep(job);
  }
  void stop_going_back(Job& job) const {
    if (std::exchange(job.goes_back, false)) changed(job);
  }
  /// A job's process has ended: the record moves to `ended`.
  void end(const std::string& id, std::chrono::steady_clock::time_point when);

  std::vector<std::shared_ptr<Job>> jobs() const;
  /// Those that ended within kRemembered before `now`, oldest first.
  std::vector<std::shared_ptr<Job>> ended(std::chrono::steady_clock::time_point now);
  /// Those of them that ended after `when`.
  std::vector<std::shared_ptr<Job>> ended_since(std::chrono::steady_clock::time_point when) const;

  static constexpr std::chrono::minutes kRemembered{10};
  static constexpr std::size_t kMostRemembered = 1000;

 private:
  struct Ended {
    std::chrono::steady_clock::time_point when;
    std::shared_ptr<Job> job;
  };

  std::shared_ptr<Job> make(const ProcessStatus& process, const JobOptions& options);

  std::string node_;
  ReadProcess read_;
  Records records_;
  std::map<std::string, std::shared_ptr<Job>> jobs_;
  std::map<pid_t, std::string> by_pid_;
  std::deque<Ended> ended_;
  local::TellPlacement placement_;
  Lineage lineage_;
};

}  // namespace drover
