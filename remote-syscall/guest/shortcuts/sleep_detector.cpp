#include "remote-syscall/guest/shortcuts/sleep_detector.h"

#include <sstream>
#include <string>
#include <utility>

#include "common/process/memory/memory_map.h"

namespace drover {

// What was runnable since the last sample is all taken to lie in the pause. So a sleep is sure to
// be noticed if it is as long as both of these together.
void SleepDetector::on_call(pid_t thread) {
  constexpr std::chrono::milliseconds kSamplePeriod{2}, kShortestSleep{6};
  const auto now = Clock::now();
  const auto pause = now - std::exchange(returned_, now);
  if (now - sampled_ < kSamplePeriod) return;
  sampled_ = now;
  const auto text = read_proc_file("/proc/" + std::to_string(thread) + "/schedstat");
  std::int64_t ran_ns = 0, waited_ns = 0;
  std::istringstream(text ? *text : "") >> ran_ns >> waited_ns;
  const auto before = std::exchange(runnable_, std::chrono::nanoseconds(ran_ns + waited_ns));
  if (pause - (runnable_ - before) >= kShortestSleep) has_slept_ = true;
}

bool SleepDetector::take() { return std::exchange(has_slept_, false); }

}  // namespace drover
