// Whether a thread has slept between two of its calls. The supervisor does not see a wait for a
// futex, which is how Java and Go sleep, and Python's Event.wait(). The time in which the thread
// has neither run nor waited for a CPU tells (/proc/PID/schedstat; the kernel's
// scheduler/sched-stats.rst). Without that file every pause counts as a sleep.
//
// On a crowded node the thread also sleeps in its call, until the supervisor gets a CPU. That is
// told apart by two signs together: the supervisor was runnable for so long, and the thread has
// been given a CPU only once for each call.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>

namespace drover {

class SleepDetector {
 public:
  /// It begins a sleep that the supervisor sees.
  void note_sleep() { has_slept_ = true; }
  void on_call(pid_t thread);
  /// Home has replied: the wait for that is no sleep.
  void on_return() { returned_ = Clock::now(); }
  /// Whether it has slept since this was last asked.
  bool take();

 private:
  using Clock = std::chrono::steady_clock;

  struct Sample {
    std::chrono::nanoseconds runnable{};
    std::uint64_t timeslices = 0;
  };
  class Sampler;

  Clock::time_point returned_ = Clock::now();
  Clock::time_point sampled_;
  Sample thread_, supervisor_;
  std::uint64_t calls_ = 0;  // since then
  bool has_slept_ = false;
};

}  // namespace drover
