#include "migrate/deputy/serving/serving_niceness.h"

#include <sys/resource.h>

#include <algorithm>
#include <utility>

#include "common/clock.h"
#include "common/process/time/precedence.h"

namespace drover {

int ServingNiceness::due(int of_job, double cpu_share) {
  // More than calls take that each wait for an office network.
  constexpr double kMostWithPrecedence = 0.25;
  return cpu_share > kMostWithPrecedence ? of_job : std::max(of_job, 0) + Precedence::kNice;
}

void ServingNiceness::follow(pid_t job) {
  const auto now = std::chrono::steady_clock::now();
  const std::int64_t cpu_ns = now_ns(CLOCK_THREAD_CPUTIME_ID);
  const std::chrono::duration<double, std::nano> passed = now - std::exchange(since_, now);
  const double share =
      static_cast<double>(cpu_ns - std::exchange(cpu_ns_, cpu_ns)) / passed.count();
  setpriority(PRIO_PROCESS, 0, due(getpriority(PRIO_PROCESS, static_cast<id_t>(job)), share));
}

}  // namespace drover
