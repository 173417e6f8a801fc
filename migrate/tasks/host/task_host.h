// The server of task-host: runs the tasks of one user of one home, for as long as its link lasts.
#pragma once

#include "migrate/control_line.h"
#include "migrate/tasks/host/hosted_task.h"
#include "migrate/tasks/link.h"
#include "migrate/tasks/threads.h"

namespace drover::tasks {

class TaskHost {
 public:
  static constexpr std::size_t kMostTasks = 2048;
  /// Further ones are fetched when they are read.
  static constexpr std::size_t kMostExpectedParts = 20'000;

  /// `cpuid`: as in ToInit. `store` may be null.
  TaskHost(SecureChannel channel, ControlLine migrated, Launcher& launcher, const TaskIds& ids,
           std::string cpuid, ContentStore* store);

  /// Says why it has ended. Threads may be left, so the program has to exit without destroying it.
  Error run();

 private:
  Status take(ByteView bytes);
  Status greet(const wire::Hello& hello);
  void start(std::uint64_t number, const wire::Start& start);
  void send_log(std::uint64_t number, wire::Log& log, const TaskContact& contact);
  void send_outcome(std::uint64_t number, const wire::Outcome& outcome);
  void post(const wire::Question& question, HomeAnswers::Take take);
  Status take_answer(std::uint64_t number, wire::Answer answer);
  void prefetch_expected();
  void report();
  void report_waits();

  Link link_;
  ControlLine migrated_;
  HomeFiles files_;
  Hosting hosting_;
  bool is_greeted_ = false;
  DetachedThreads threads_;
  std::vector<wire::Question> expected_;  // parts for the next task; the receiving thread's
  WorkQueue prefetcher_{kMostExpectedParts};
  std::mutex mutex_;  // for the rest
  std::map<std::uint64_t, TaskContact> tasks_;
  std::map<std::uint64_t, HomeAnswers::Take> questions_;
  std::uint64_t last_question_ = 0;
  std::uint64_t ended_cpu_ns_ = 0;
};

}  // namespace drover::tasks
