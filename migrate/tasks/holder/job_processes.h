// The processes of the jobs that have tasks, and which of their programs are candidates: the
// children of a program that promises neither when nor in which order they run.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>

#include "common/placement/task_accounts.h"
#include "migrate/process_events.h"
#include "migrate/tasks/control.pb.h"
#include "migrate/tasks/kinds/brief_programs.h"

namespace drover::tasks {

struct Candidate {
  pid_t pid = 0, parent = 0;
  std::shared_ptr<const control::AddJob> job;
  std::string command, parent_command;
  std::string node;  ///< that it is meant for, or empty
};

class JobProcesses {
 public:
  /// Gives a process's command line.
  using Arguments = std::function<std::string(pid_t)>;

  JobProcesses(TaskAccounts& kinds, Arguments arguments)
      : kinds_(kinds), arguments_(std::move(arguments)) {}

  void add(const std::shared_ptr<const control::AddJob>& job, pid_t pid,
           const std::string& command);
  std::optional<Candidate> take(const ProcessEvent& event);
  std::vector<pid_t> pids() const;
  /// Null if it belongs to no job with tasks, or may have none.
  const control::AddJob* job_of(pid_t pid);
  /// Whether the programs that its children execute are candidates in any mode.
  bool is_task_parent(pid_t pid);
  bool empty() const { return processes_.empty(); }

  /// How many processes like this one run in the ordinary way. Its ancestors wait for it.
  int ordinary_beside(const Candidate& candidate) const;
  /// How many of other jobs have begun to do so in the last two seconds, and still do.
  int ordinary_of_others(const Candidate& candidate) const;
  /// It runs in the ordinary way, and not merely as a parent of tasks.
  void note_ordinary(pid_t pid, std::optional<ProgramKey> kind);
  /// It runs as a parent of tasks. Its time repays its debt, since the command may change.
  void note_nested(pid_t pid, std::optional<ProgramKey> kind);
  /// Nothing that it starts is a candidate: tasks may be why it, or one like it, has failed.
  void forbid_tasks(pid_t pid);

 private:
  struct Process {
    std::shared_ptr<const control::AddJob> job;
    pid_t parent = 0;
    std::string command;
    std::string script;  // its former command, if that was one of the job's parents
    bool has_executed = false;
    bool has_no_tasks = false;
    bool is_ordinary = false;        // a candidate that runs at home, or is moved
    std::optional<ProgramKey> kind;  // of such a run, unless it was brief or missed
    std::int64_t began_ns = 0;
    std::optional<BriefPrograms::Run> run;
  };

  Process* find(pid_t pid);
  std::optional<Candidate> take_exec(const ProcessEvent& event, Process& process);
  const std::string& command_of(pid_t pid, Process& process);
  void remove(pid_t pid, std::int64_t ended_ns);

  TaskAccounts& kinds_;
  Arguments arguments_;
  BriefPrograms brief_;
  std::map<pid_t, Process> processes_;
  std::map<std::string, int> ordinary_;  // how many, by job
  std::set<std::pair<std::int64_t, pid_t>> ordinary_by_start_;
};

}  // namespace drover::tasks
