// One run of mosrun -S: it starts the commands, waits for them, and passes on their outcomes.
#pragma once

#include <chrono>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "tools/mosrun/command_file.h"
#include "tools/mosrun/command_process.h"
#include "tools/mosrun/command_reader.h"
#include "tools/mosrun/output.h"
#include "tools/mosrun/progress_line.h"
#include "tools/mosrun/steering.h"
#include "tools/mosrun/tally.h"

namespace drover::mosrun {

class CommandRun {
 public:
  CommandRun(Launch launch, const BatchOptions& options, CommandReader reader,
             std::optional<JobLog> log, std::optional<std::size_t> total, std::size_t final_line)
      : launch_(std::move(launch)),
        options_(options),
        reader_(std::move(reader)),
        log_(std::move(log)),
        final_line_(final_line),
        tally_(total),
        output_(
            options.keep_order, [this](const Outcome& outcome) { return log_outcome(outcome); },
            [this](int fd) { return await_room(fd); }) {}

  /// Gives the exit status, as run_command_file does.
  int run();

 private:
  using Steady = std::chrono::steady_clock;
  /// So long what is asked to end may take for it.
  static constexpr std::chrono::seconds kGrace{5};
  static constexpr std::chrono::milliseconds kProgressPeriod{500}, kLimitPeriod{100};
  /// Of a command that has been told to end. It is over when its whole process group has.
  struct Stop {
    Outcome::Kind kind;
    Steady::time_point kill_at;
    std::optional<int> wait_status{};
  };
  struct Task {
    Outcome outcome;
    std::size_t turn = 0;
    std::size_t failures = 0;
    std::size_t losses = 0;
    bool started = false;  ///< its present try
    Collected output{};
    OwnedFd report{};        ///< of one with checkpoints, which says more when it ends
    bool can_go_on = false;  ///< from its last checkpoint
    Steady::time_point began{};
    Steady::duration uncounted{};  ///< of its time, for the limit
    std::optional<Stop> stop{};
  };

  Status take_signals();
  bool may_start() const;
  void start_some();
  Result<std::optional<Task>> next_task();
  void start(Task task);
  Result<CommandProcess> start_process(Task& task);
  std::string checkpoint_dir_of(const Outcome& outcome) const;
  void wait_for_events();
  void take_report(pid_t pid);
  int next_signal();
  void reap();
  void ended(pid_t pid, int wait_status);
  bool tries_again(Task& task) const;
  void finish(Task task);
  Status log_outcome(const Outcome& outcome);
  Status await_room(int fd);

  // Single lines are ended in line_stops.cpp.
  Result<local::Sweep> steer(const local::SteerSweep& request);
  Status cancel(const local::SteerSweep::Lines& lines);
  std::string why_none_starts() const;
  void stop(pid_t pid, Task& task, Outcome::Kind kind);
  bool is_over_time(pid_t pid, Task& task) const;
  void enforce_limits();

  void give_up(const Error& why);
  void show_progress();
  void suspend();
  void interrupt();
  void signal_all(int signal) const;

  Launch launch_;
  const BatchOptions& options_;
  CommandReader reader_;
  std::optional<JobLog> log_;
  std::size_t final_line_;  // of the file; SIZE_MAX for a pipe
  Tally tally_;
  TimeLimit time_limit_ = options_.time_limit;
  Steering steering_;
  OutputQueue output_;
  ProgressLine progress_;
  OwnedFd signals_;
  std::map<pid_t, Task> running_;      // by pid, which is the process group's, too
  std::map<pid_t, OwnedFd> starting_;  // of these, those that have not reported yet
  std::deque<Task> again_;
  std::size_t turns_ = 0;
  std::size_t last_line_ = 0;
  std::set<std::string> warnings_;
  bool given_up_ = false;  // no more are started
  int interrupted_by_ = 0;
  Steady::time_point began_ = Steady::now();
  Steady::time_point next_limit_check_ = began_;
  std::size_t stopping_ = 0;  // commands with a Stop
  Steady::time_point next_progress_ = began_ + 2 * kProgressPeriod;
};

}  // namespace drover::mosrun
