#include "migrate/deputy/stopping/early_stop.h"

#include <thread>
#include <utility>

#include "common/keepalive.h"
#include "migrate/deputy/stopping/clones.h"
#include "migrate/process_status.h"
#include "migrate/tracing_rights.h"

namespace drover {

EarlyStop::EarlyStop(pid_t pid) : memory_(pid, {}) {
  // On a crowded home, a short program may be near its end by now.
  if (!check_shares_nothing(pid, CloneSearch::kFamily)) return;
  obtain_right_to_trace(pid);
  const auto seized = thread_.emplace(pid, pid, memory_).seize();
  if (!seized || !*seized) thread_.reset();
}

// One that does not come to its stop is let go by the end of its tracer.
EarlyStop::~EarlyStop() {
  if (!thread_) return;
  if (auto opened = ForeignMemory::of(memory_.pid())) memory_ = *std::move(opened);
  const auto deadline = std::chrono::steady_clock::now() + kStopPatience;
  for (auto gone = thread_->let_go(); gone && !*gone; gone = thread_->let_go()) {
    if (std::chrono::steady_clock::now() > deadline) return;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
}

// On a crowded home the process takes long to come to the stop from which it is let go.
void EarlyStop::await_end(pid_t pid) {
  const auto deadline = std::chrono::steady_clock::now() + kLongest + kStopPatience;
  for (auto process = read_process(pid); process && process->tracer != 0;
       process = read_process(pid)) {
    keep_alive();
    if (std::chrono::steady_clock::now() > deadline) return;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
}

std::optional<LeavingThread> EarlyStop::take(pid_t pid, const ForeignMemory& memory) {
  if (!thread_ || thread_->tid() != pid) return std::nullopt;
  thread_->use(memory);
  return std::exchange(thread_, std::nullopt);
}

}  // namespace drover
