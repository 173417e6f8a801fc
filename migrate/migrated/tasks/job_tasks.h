// Home's side of tasks (docs/tasks.md), as the rest of migrated sees it. taskd catches, places and
// commits them. It is told which jobs have tasks, and is given channels to other nodes.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "migrate/migrated/jobs/awaited_jobs.h"
#include "migrate/migrated/jobs/descendant_watch.h"
#include "migrate/migrated/moves/loan_broker.h"
#include "migrate/migrated/moves/place_handshake.h"
#include "migrate/migrated/tasks/running_tasks.h"
#include "migrate/migrated/tasks/taskd_link.h"

namespace drover {

class JobTasks {
 public:
  /// All outlive this.
  JobTasks(NodeContext& context, Children& children, JobRegistry& jobs,
           DescendantWatch& descendants, PlaceHandshake& handshake, Questions& questions,
           Journal& journal);
  JobTasks(const JobTasks&) = delete;
  JobTasks& operator=(const JobTasks&) = delete;

  /// Whether this node lets that user's jobs have tasks.
  Status are_possible(uid_t uid) const;
  /// A process has become a job that has tasks, or within one that has. With `first_on`, its next
  /// program is a task for that node.
  void add(const Job& job, const std::string& first_on);
  /// Calls `then` once, maybe at once: when taskd knows of that, or after AwaitedJobs::kPatience.
  void when_added(pid_t pid, std::function<void()> then);
  /// The job has been locked or unlocked.
  void options_changed(const Job& job);
  /// Starts taskd if there are jobs with tasks, as after a restart.
  void resume();

  /// Takes what taskd has said.
  void catch_up() { taskd_.catch_up(); }
  /// Whether taskd holds the process: from just before its task starts until just after its end.
  bool holds(pid_t pid) const;
  bool holds(const ProcessStatus& process) const;
  /// Calls `then` once, in a later turn of the loop, when it does not.
  void when_released(pid_t pid, std::function<void()> then);
  /// The tasks of its kind were brief, and it has neither outlasted them nor been moved. Placement
  /// knows only its program, which may be a compiler that is asked for its version.
  bool is_brief(const ProcessStatus& process) const;
  const RunningTasks& running() const { return running_; }

  /// `then` is called whenever a command begins to wait at its exec.
  void on_wait(std::function<void()> then) { on_wait_ = std::move(then); }
  void send_turns(tasks::control::Turns turns);

  /// These have tasks discarded: that of a process, those on a node, or all.
  void recall(pid_t pid, const std::string& why) { send_recall(pid, "", why); }
  void recall_from(const std::string& node, const std::string& why) { send_recall(0, node, why); }
  void recall_all(const std::string& why) { send_recall(0, "", why); }

  /// The process is about to be moved, so taskd is not to trace it as a shell any more.
  void stop_following(pid_t pid);

  /// A taskd that cannot run is not started for every job anew.
  static constexpr std::chrono::seconds kRestartPause{5};
  /// taskd tells of a task's end before it releases the process, and not of the release.
  static constexpr std::chrono::milliseconds kReleaseCheck{10};

 private:
  void start_taskd(const Job* except);
  void start_later();
  void announce_trees(const std::function<bool(const Job&)>& wanted);
  void announce(const Job& job, const std::string& first_on, bool with_descendants);
  void send_recall(pid_t pid, const std::string& node, const std::string& why);
  void take(const tasks::control::Event& event);
  void open_channel(const tasks::control::WantChannel& wanted);
  void taskd_gone();
  void check_releases_soon();
  void check_releases();

  NodeContext& context_;
  JobRegistry& jobs_;
  DescendantWatch& descendants_;
  PlaceHandshake& handshake_;
  LoanBroker loans_;
  RunningTasks running_;
  TaskdLink taskd_;
  EventLoop::Hold restart_;
  std::multiset<pid_t> unanswered_;  // AddJob
  AwaitedJobs added_;
  std::multimap<pid_t, std::function<void()>> awaiting_release_;
  EventLoop::Hold release_check_;
  std::function<void()> on_wait_ = [] {};
};

}  // namespace drover
