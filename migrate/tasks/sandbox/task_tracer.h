// What the init of a task does while that runs. It traces all its processes, and so sees their
// filtered calls, programs and crashes; it delivers home's signals, and reports what they use.
#pragma once

#include <chrono>

#include "migrate/tasks/sandbox/home_processor.h"
#include "migrate/tasks/sandbox/traced_calls.h"

namespace drover::tasks {

inline constexpr std::chrono::milliseconds kSamplePeriod{100};

class TaskTracer {
 public:
  static Status seize(pid_t first);
  /// `last_pid`: as for TracedCalls.
  TaskTracer(LocalSocket& server, const wire::ToInit& order, const TaskUser& user, pid_t last_pid)
      : server_(server), start_(order.start()), calls_(start_, user, last_pid), processor_(order) {}

  /// Until all processes have ended, or the task is to be discarded.
  wire::Outcome run();

 private:
  MaybeDiscard follow();
  MaybeDiscard take_stop(pid_t thread, int wait_status);
  MaybeDiscard take_end(pid_t thread, int wait_status);
  MaybeDiscard deliver(const wire::Signal& signal);
  MaybeDiscard take_call(pid_t thread);
  MaybeDiscard take_exec(pid_t process);
  void tell_of_timeout();

  LocalSocket& server_;
  const wire::Start& start_;
  TracedCalls calls_;
  HomeProcessor processor_;
  bool has_executed_ = false;
  int threads_ = 1;
  std::optional<int> wait_status_;  // of the first process
  std::uint32_t signals_ = 0;       // as in Outcome
};

}  // namespace drover::tasks
