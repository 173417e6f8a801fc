// Seizes candidates between their exec and their first instruction, without anybody waiting for us.
//
// The kernel records an exec before it maps the program (begin_new_exec() in fs/exec.c). A thread
// that is pinned to that CPU and has precedence there runs before the process goes on. It starts
// its own successor and stays with the process, since only the thread that has seized it can trace
// it.
#pragma once

#include <deque>

#include "migrate/tasks/holder/exec_source.h"
#include "migrate/tasks/holder/stand_in.h"
#include "migrate/tasks/mailbox.h"
#include "migrate/tasks/threads.h"

namespace drover::tasks {

class ExecCatcher final : public ExecSource {
 public:
  ExecCatcher(Holding& holding, std::unique_ptr<ProcessEvents> events);
  ~ExecCatcher() override;

  void add_job(const control::AddJob& job) override;
  bool tend() override;

 private:
  void watch(int cpu);
  std::optional<Candidate> await_candidate(int cpu);
  void take_events();

  Holding& holding_;
  cpu_set_t all_cpus_{};
  Mailbox<bool> end_;
  DetachedThreads threads_;
  std::atomic<int> held_ = 0;
  // Under Holding::processes_mutex.
  std::unique_ptr<ProcessEvents> events_;
  std::deque<Candidate> candidates_;
  std::condition_variable recording_;
  bool is_recording_ = false, has_lost_events_ = false;
};

}  // namespace drover::tasks
