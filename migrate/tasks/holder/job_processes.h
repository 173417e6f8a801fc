// The processes of the jobs that have tasks, and which of their programs are candidates: those
// whose parent runs several children at once, or has had tasks that gained.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>

#include "migrate/process_events.h"
#include "migrate/tasks/control.pb.h"
#include "migrate/tasks/holder/brief_programs.h"
#include "migrate/tasks/holder/task_kinds.h"

namespace drover::tasks {

struct Candidate {
  pid_t pid = 0, parent = 0;
  std::shared_ptr<const control::AddJob> job;
  std::string command, parent_command;
  std::string node;      ///< that it is meant for, or empty
  pid_t build_tool = 0;  ///< its parent, or the nearest ancestor that is not a nested recipe
};

class JobProcesses {
 public:
  /// Gives a process's command line.
  using Arguments = std::function<std::string(pid_t)>;
  static constexpr std::size_t kMostDrivers = 10'000;

  JobProcesses(TaskKinds& kinds, Arguments arguments)
      : kinds_(kinds), arguments_(std::move(arguments)) {}

  void add(const std::shared_ptr<const control::AddJob>& job, pid_t pid,
           const std::string& command);
  std::optional<Candidate> take(const ProcessEvent& event);
  /// After events have been lost.
  void keep_only(const std::function<bool(pid_t)>& is_there);
  bool empty() const { return processes_.empty(); }

  /// How many processes like this one run in the ordinary way. Its ancestors wait for it.
  int ordinary_beside(const Candidate& candidate) const;
  /// The last process that its build_tool has started; 0 if that is not known.
  pid_t youngest_beside(const Candidate& candidate);
  /// A failed task runs again, which hides failures that are random. So further children of its
  /// parent of that kind are no tasks.
  void note_failure(const Candidate& candidate, const TaskKind& kind);
  bool has_failed_sibling(const Candidate& candidate, const TaskKind& kind);
  /// It runs in the ordinary way. Those that a nested one starts are candidates in its place.
  void note_ordinary(const Candidate& candidate, std::optional<TaskKind> kind, bool is_nested);
  /// It has started as a task.
  void note_start(const Candidate& candidate);
  /// From now on even an only child of its parent is a candidate, and of any with that command
  /// line.
  void note_gain(const Candidate& candidate);

 private:
  struct Process {
    std::shared_ptr<const control::AddJob> job;
    pid_t parent = 0;
    std::string command;
    pid_t youngest_child = 0;
    std::set<std::uint64_t> failed_commands;  // of its children
    int children = 0;
    int unseen_children = 0;   // of those: they were no candidates, or were missed
    bool is_unseen = false;    // it is one of these
    bool has_sibling = false;  // when it was forked
    bool has_tasks = false;    // among its children
    bool has_spread = false;   // they or theirs have gained, so its time is not that of a task
    std::int64_t forked_ns = 0;
    bool was_candidate = false;
    std::optional<bool> spreads;   // all its children are candidates
    pid_t build_tool = 0;          // of a nested one
    std::optional<TaskKind> kind;  // of an ordinary run
    std::int64_t began_ns = 0;
    std::optional<BriefPrograms::Run> run;
  };

  Process* find(pid_t pid);
  std::optional<Candidate> take_exec(pid_t pid, Process& process, std::int64_t when_ns);
  pid_t overlooking_ancestor(const Process& process);
  void remove(pid_t pid, std::optional<std::int64_t> ended_ns);
  void set_unseen(Process& process, bool is_unseen);
  bool spreads(pid_t pid, Process& process);
  static std::uint64_t driver_key(const Process& process, const std::string& arguments);

  TaskKinds& kinds_;
  Arguments arguments_;
  BriefPrograms brief_;
  std::map<pid_t, Process> processes_;
  std::map<std::string, int> ordinary_;  // with a kind, by job
  std::set<std::uint64_t> drivers_;      // by name, and by command line
};

}  // namespace drover::tasks
