// Finds out which files an interrupted make means to remove (exceptions::kInterruptedMake).
//
// Only make knows its targets. When a signal ends it, it calls stat(2) for each unfinished target
// that is neither precious nor phony, and then waits for its recipes (fatal_error_signal() and
// delete_target() in GNU make's src/commands.c). So make is traced while it has tasks. Its signals
// are passed on at once, and its calls are followed only after such a signal.
#pragma once

#include <pthread.h>

#include <atomic>
#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "common/process/tracing/traced_thread.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class MakeWatch {
 public:
  enum class Tracer : bool { kOwnThread, kCaller };
  /// Returns when that process is traced, or cannot be.
  MakeWatch(pid_t make, Tracer tracer);
  ~MakeWatch();
  MakeWatch(const MakeWatch&) = delete;
  MakeWatch& operator=(const MakeWatch&) = delete;

  /// For its tracer, whose wait has not consumed the stop: lets it go on.
  void pass_on(const TracedThread& make, const Stop& stop);
  bool is_tracing() const { return state() == State::kTracing; }
  /// Whether make has taken a signal that ends it.
  bool has_taken_signal() const;
  /// The names that make has looked for so far. Each is noted before its call begins.
  wire::Targets targets() const;

 private:
  enum class State : std::uint8_t { kStarting, kTracing, kEnded };

  State state() const;
  void set_state(State state);
  void trace();
  Stop await_stop() const;
  void note_call(const TracedThread& make);

  const pid_t make_;
  std::optional<pthread_t> thread_;
  std::atomic<bool> has_seen_signal_ = false;
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  State state_ = State::kStarting;
  std::set<std::string> targets_;
};

/// A process has only one tracer, so the tasks of a make share its watch.
class MakeWatches {
 public:
  /// Gives null if that process cannot be traced.
  std::shared_ptr<MakeWatch> of(pid_t make);
  /// For a thread that traces it already.
  std::shared_ptr<MakeWatch> add_traced(pid_t make);

 private:
  std::mutex mutex_;
  std::map<pid_t, std::weak_ptr<MakeWatch>> watches_;
};

}  // namespace drover::tasks
