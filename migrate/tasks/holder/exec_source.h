// How taskd learns that a process of a job executes a program, and gets hold of it.
#pragma once

#include "migrate/tasks/holder/holding.h"

namespace drover::tasks {

class ExecSource {
 public:
  /// Of all users together. Further programs run in the ordinary way.
  static constexpr int kMostHeld = 4096;

  ExecSource() = default;
  ExecSource(const ExecSource&) = delete;
  ExecSource& operator=(const ExecSource&) = delete;
  /// Waits until no process is held any more.
  virtual ~ExecSource() = default;

  /// Returns when the job's next exec will be seen.
  virtual void add_job(const control::AddJob& job) = 0;
  /// To be called now and then. False while there are no jobs: the node's forks then cost nothing.
  virtual bool tend() = 0;
  /// A deputy is about to trace that process.
  virtual void stop_following(pid_t /*pid*/) {}

 protected:
  /// With Holding::processes_mutex.
  static std::optional<Candidate> take_event(Holding& holding, const ProcessEvent& event) {
    auto candidate = holding.processes.take(event);
    if (event.kind != ProcessEvent::Kind::kExit) return candidate;
    if (const auto ended = holding.failures.end(event.pid)) {
      control::Event message;
      *message.mutable_second_run() = *ended;
      static_cast<void>(holding.migrated.send(encode_message(message), {}, kNoWait));
    }
    return std::nullopt;
  }
};

}  // namespace drover::tasks
