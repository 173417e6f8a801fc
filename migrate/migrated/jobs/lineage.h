// Which processes belong to jobs, and who started whom. The kernel forgets that when a parent ends;
// here an orphan stays the job's. Processes that have ended are remembered for timelines.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "migrate/migrated/jobs/job_usage.h"
#include "migrate/process_events.h"
#include "migrate/process_status.h"

namespace drover {

struct Job;

/// The process that mosrun became, as all that descend from it know it.
struct JobRoot {
  std::string id;  ///< of its Job
  pid_t pid = 0;
  uid_t uid = 0;
  std::string command;
  std::shared_ptr<JobRoot> outermost{};  ///< of mosrun under mosrun: the first one's
  std::uint64_t forgotten = 0;           ///< ended processes that are not remembered any more
  std::string lost_on{};                 ///< the node with which one of its processes was lost
  bool stopped_at_checkpoint = false;    ///< or about to be
  std::string restart_obstacle{};        ///< after that loss: what a restart might do twice
  /// All that it has lost belonged to a job within it that has --on-loss=restart.
  bool loss_awaits_restart = false;
  /// Of mosrun under mosrun: the ids of the jobs around it, nearest first, up to kMostOuter.
  std::vector<std::string> outer_ids{};
  std::optional<int> wait_status{};  ///< see ExitStatuses
  JobUsage usage{};                  ///< with that of the jobs within it, if it is the outermost
  bool has_said_it_stays = false;
  bool has_spread = false;           ///< beyond what a job does that has counted home's CPUs
  std::shared_ptr<JobRoot> sweep{};  ///< of a line of mosrun -S: the job that runs the file
  /// Of a shell: its latest commands, oldest first (shell_commands.h).
  std::vector<std::shared_ptr<JobRoot>> commands{};
  /// Only of such a command: the number of its first member, and its process group if that is
  /// known.
  std::uint64_t first_member = 0;
  pid_t group = 0;

  static constexpr std::size_t kMostOuter = 64;

  /// Whether this is the job with that id, or one within it.
  bool is_part_of(const std::string& job) const;
};

/// All whose reports include a process of `root` and of `shell_command`. Both may be null.
std::vector<std::shared_ptr<JobRoot>> reports_with(const std::shared_ptr<JobRoot>& root,
                                                   const std::shared_ptr<JobRoot>& shell_command);

class Lineage {
 public:
  /// Of a process that is stopped until it has a place.
  struct Wait {
    Reason reason = Reason::kNone;
    std::uint64_t expected_bytes = 0;
  };
  /// Of a process that taskd holds at its exec until there is room.
  struct HeldCommand {
    std::chrono::steady_clock::time_point since{};
    std::uint64_t peak_bytes = 0;  ///< of the tasks of its kind; 0: not known
    bool is_recipe = false;        ///< its parent is a build tool
  };
  struct Member {
    std::uint64_t number = 0;  ///< higher than its ancestors'
    pid_t pid = 0;
    pid_t parent = 0;  ///< that started it; 0: not known, or of no job
    /// It had begun by then: a process with this pid that began later is another.
    std::uint64_t start_ticks = 0;
    std::string command;
    std::uint64_t script = 0;   ///< as in local::Job
    std::int64_t began_ns = 0;  ///< wall clock
    std::int64_t ended_ns = 0;  ///< 0: not as far as is known
    std::shared_ptr<JobRoot> root;
    std::shared_ptr<const Job> job;  ///< its own, or the one that it was born under; null once gone
    std::uint64_t job_number = 0;    ///< of the member whose own that job is
    std::uint64_t ancestor = 0;      ///< number of the nearest one that is not known to be gone
    bool examined = false;           ///< /proc was read since its last exec
    bool has_executed = false;       ///< a program, since its fork
    bool foreign = false;            ///< it, or what started it, was seen to be another user's
    bool is_brief = false;           ///< so were the tasks of its kind
    std::optional<HeldCommand> waits_at_exec{};
    Wait wait{};
    std::vector<local::TaskRun> tasks{};       ///< its last kMostTasks, oldest first
    std::shared_ptr<JobRoot> shell_command{};  ///< that it is a part of; null once it is gone
    std::uint64_t shell_command_number = 0;    ///< JobRoot::first_member of that

    bool has_record() const { return job_number == number; }
    Reason waits_for() const {
      return waits_at_exec && wait.reason == Reason::kNone ? Reason::kWaitsForCpu : wait.reason;
    }
    /// Its program runs, or has run to its end, as a task.
    bool is_task() const {
      return !tasks.empty() && tasks.back().state() != local::TaskRun::DISCARDED;
    }
  };

  /// The job's process has a record of its own from now on. `parent`: its parent now, or 0.
  const Member& add(const std::shared_ptr<const Job>& job, pid_t parent);
  /// A process that had the options of `job` before a restart.
  void restore(const ProcessStatus& process, const std::shared_ptr<const Job>& job);

  /// Follows what the kernel has told. Nothing is read from /proc.
  void apply(std::span<const ProcessEvent> events);
  /// Takes in the children of members among these, in which parents come before their children.
  void scan(std::span<const ProcessGlance> processes);
  /// Takes what /proc says of a member.
  void examine(const ProcessStatus& process);
  /// Lets go of members that do not exist any more. One whose exit was not told is kept until the
  /// next time: its forks may not have been told either.
  void sweep(const std::function<bool(pid_t)>& exists);

  /// A task of the member with that number has started or ended.
  void note_task(std::uint64_t number, const local::TaskRun& task);
  void note_script(pid_t pid, std::uint64_t script) {
    if (Member* const member = by_pid(pid)) member->script = script;
  }
  void note_wait(pid_t pid, const Wait& wait) {
    if (Member* const member = by_pid(pid)) member->wait = wait;
  }
  /// 0 stands for all members.
  void note_wait_at_exec(pid_t pid, const std::optional<HeldCommand>& waits);
  void note_brief(pid_t pid) {
    if (Member* const member = by_pid(pid)) member->is_brief = true;
  }
  /// `is_held` tells whether taskd holds a process now. A child that it gets meanwhile is taskd's,
  /// which listens there for signals to the process group, and is no member.
  void ask_about_tasks(std::function<bool(pid_t)> is_held) { is_held_ = std::move(is_held); }

  /// The process belongs to no job any more, unless it has a record of its own.
  void disown(pid_t pid);

  /// Null if the process is no member.
  const Member* find(pid_t pid, std::uint64_t start_ticks) const;
  /// The job whose options hold for a member that is not gone: its own, or the nearest ancestor's.
  const std::shared_ptr<const Job>& job_of(const Member& member) const {
    return nearest_with_job(member).job;
  }
  /// The pid of its nearest ancestor that is not gone, or 0.
  pid_t living_ancestor(const Member& member) const;
  /// Those that are not gone, by pid.
  std::vector<const Member*> present() const;
  bool empty() const { return present_.empty(); }
  /// Those, too, that are gone and remembered, by number.
  const std::map<std::uint64_t, Member>& all() const { return members_; }
  /// How often a member was born or has executed a program.
  std::uint64_t starts() const { return starts_; }

  /// So many members that are gone are remembered, and as many again of those that were brief: a
  /// configure script does not push out the compilers.
  static constexpr std::size_t kMostRemembered = 25'000;
  /// A job's root is ten times the size of a member. So many ended jobs are remembered, and as many
  /// again that ran within another; the members of older ones of those pass to the outermost job.
  static constexpr std::size_t kMostEndedJobs = 1000;
  /// Old jobs are forgotten together, once so many more have ended.
  static constexpr std::size_t kJobsForgottenAtOnce = 100;
  static constexpr std::chrono::milliseconds kBrief{100};
  static constexpr std::size_t kMostTasks = 3;

 private:
  Member* by_pid(pid_t pid) const;
  Member& enter(pid_t pid, std::uint64_t start_ticks, const Member* parent);
  void born(const ProcessEvent& event, std::uint64_t now_ticks);
  const Member& nearest_with_job(const Member& member) const;
  bool forks_for_taskd(const Member& parent) const;
  void let_go(Member& member);
  void forget_oldest(std::deque<std::uint64_t>& gone);
  std::set<const JobRoot*> old_jobs() const;
  void forget_old_jobs();

  std::map<std::uint64_t, Member> members_;
  std::map<pid_t, Member*> present_;
  std::deque<std::uint64_t> gone_;
  std::deque<std::uint64_t> gone_brief_;
  std::function<bool(pid_t)> is_held_ = [](pid_t) { return false; };
  std::uint64_t last_number_ = 0;
  std::uint64_t starts_ = 0;
  std::size_t ended_jobs_ = 0;  // since old ones were last forgotten
};

}  // namespace drover
