// The server of task-host: runs the tasks of one user of one home, for as long as its link lasts.
#pragma once

#include <future>

#include "migrate/control_line.h"
#include "migrate/tasks/host/hosted_task.h"
#include "migrate/tasks/link.h"
#include "migrate/tasks/threads.h"

namespace drover::tasks {

class TaskHost {
 public:
  static constexpr std::size_t kMostTasks = 2048;

  /// `cpuid`: as in ToInit. `store` may be null.
  TaskHost(SecureChannel channel, Launcher& launcher, const TaskIds& ids, std::string cpuid,
           ContentStore* store);

  /// Says why it has ended. Threads may be left, so the program has to exit without destroying it.
  Error run(ControlLine& migrated);

 private:
  Status take(ByteView bytes);
  Status greet(const wire::Hello& hello);
  void start(std::uint64_t number, const wire::Start& start);
  void send_result(std::uint64_t number, wire::Log& log, const wire::Outcome& outcome);
  Result<wire::Answer> ask(const wire::Question& question);
  void report(ControlLine& migrated);

  Link link_;
  HomeFiles files_;
  Hosting hosting_;
  bool is_greeted_ = false;
  DetachedThreads threads_;
  std::mutex mutex_;
  std::map<std::uint64_t, TaskContact> tasks_;
  std::map<std::uint64_t, std::promise<wire::Answer>> questions_;
  std::uint64_t last_question_ = 0;
  std::uint64_t ended_cpu_ns_ = 0;
};

}  // namespace drover::tasks
