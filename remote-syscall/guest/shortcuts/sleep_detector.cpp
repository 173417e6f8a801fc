#include "remote-syscall/guest/shortcuts/sleep_detector.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <cstdlib>
#include <string>
#include <utility>

#include "common/owned_fd.h"

namespace drover {

/// Keeps the last thread's file open: to open it costs most.
class SleepDetector::Sampler {
 public:
  Sample read(pid_t thread) {
    if (std::exchange(thread_, thread) != thread)
      file_.reset(
          open(("/proc/" + std::to_string(thread) + "/schedstat").c_str(), O_RDONLY | O_CLOEXEC));
    std::array<char, 80> text{};
    if (pread(file_.get(), text.data(), text.size() - 1, 0) <= 0) thread_ = 0;
    char* rest = text.data();
    const std::int64_t ran_ns = std::strtoll(rest, &rest, 10);
    const std::int64_t waited_ns = std::strtoll(rest, &rest, 10);
    return {std::chrono::nanoseconds(ran_ns + waited_ns), std::strtoull(rest, nullptr, 10)};
  }

 private:
  pid_t thread_ = 0;
  OwnedFd file_;
};

// What was runnable since the last sample is all taken to lie in the pause. So a sleep is sure to
// be noticed if it is as long as both of these together.
void SleepDetector::on_call(pid_t thread) {
  constexpr std::chrono::milliseconds kSamplePeriod{2}, kShortestSleep{6};
  const auto now = Clock::now();
  const auto pause = now - std::exchange(returned_, now);
  ++calls_;
  if (now - sampled_ < kSamplePeriod) return;
  sampled_ = now;
  thread_local Sampler of_threads, of_supervisor;
  const Sample before = std::exchange(thread_, of_threads.read(thread));
  const Sample own_before = std::exchange(supervisor_, of_supervisor.read(gettid()));
  auto asleep = pause - (thread_.runnable - before.runnable);
  if (thread_.timeslices - before.timeslices == std::exchange(calls_, 0))
    asleep -= supervisor_.runnable - own_before.runnable;
  if (asleep >= kShortestSleep) has_slept_ = true;
}

bool SleepDetector::take() { return std::exchange(has_slept_, false); }

}  // namespace drover
