// Catches candidates without root, when perf events and real-time priority are not to be had
// (exec_catcher.h).
//
// One thread traces the parents of tasks, and the shells that may start one
// (exceptions::kFollowedShells). Their children are born traced, and stop at their exec. There a
// candidate is passed to a thread of its own, and any other program is released. What those start
// is found by scanning /proc, so a make below another program runs its first commands at home.
#pragma once

#include <functional>
#include <thread>

#include "common/event_loop.h"
#include "common/process/pidfd.h"
#include "migrate/process_status.h"
#include "migrate/tasks/holder/exec_source.h"
#include "migrate/tasks/mailbox.h"
#include "migrate/tasks/threads.h"

namespace drover::tasks {

class ExecFollower final : public ExecSource {
 public:
  /// A shell that has had so many children is released: each costs it three stops.
  static constexpr int kMostForksOfShell = 64;
  /// After so many commands in a row that were no candidates, a parent of tasks is followed only
  /// for a few commands after each pause.
  static constexpr int kMostInVain = 256, kSampledCommands = 32;
  static constexpr std::chrono::seconds kPause{1};

  /// No other thread may exist yet, since all have to block SIGCHLD.
  static Result<std::unique_ptr<ExecFollower>> start(Holding& holding);
  ~ExecFollower() override;

  void add_job(const control::AddJob& job) override;
  bool tend() override;
  void stop_following(pid_t pid) override;

 private:
  enum class State : std::uint8_t { kUntraced, kFollowed, kLeaving, kHeld };
  struct Process {
    Pidfd pidfd;
    EventLoop::Hold end;
    pid_t parent = 0;
    std::string command;
    bool has_executed = false;
    State state = State::kUntraced;
    std::optional<int> forks_left;  // of a shell
    int in_vain = 0;
    EventLoop::Hold pause;
    std::shared_ptr<MakeWatch> make;
  };

  explicit ExecFollower(Holding& holding) : holding_(holding) {}
  void take_job(const control::AddJob& job);
  Process* add(pid_t pid, const std::string& command);
  void forget(pid_t pid);
  std::optional<Candidate> tell(ProcessEvent::Kind kind, pid_t pid, pid_t parent = 0);
  bool is_worth_following(pid_t pid, Process& process);
  void follow(pid_t pid);
  void follow_with_right(pid_t pid);
  void let_go(pid_t pid);
  void count_command(pid_t parent, bool is_candidate);
  void take_stops();
  void take_stop(TracedThread thread, const Stop& stop);
  void meet(pid_t thread);
  void take_exec(TracedThread thread, Process& process);
  void hold(TracedThread thread, Candidate candidate, Process& process);
  void take_back(pid_t pid);
  void scan_now_and_then();
  void scan(std::vector<pid_t> roots);

  Holding& holding_;
  Mailbox<std::function<void()>> calls_;  // for the tracing thread
  DetachedThreads threads_;
  std::atomic<int> held_ = 0;
  std::thread tracer_;
  // The rest belongs to that thread.
  std::unique_ptr<EventLoop> loop_;
  OwnedFd stops_;
  EventLoop::Hold stops_watch_, calls_watch_, next_scan_;
  std::map<pid_t, Process> processes_;
  std::map<pid_t, pid_t> tracees_;  // the process of each traced thread
};

}  // namespace drover::tasks
