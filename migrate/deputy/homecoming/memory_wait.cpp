#include "migrate/deputy/homecoming/memory_wait.h"

#include <utility>

namespace drover {

void MemoryWait::pause() {
  paused_until_ = Clock::now() + kPauseLife;
  is_stop_due_ = true;
}

MemoryWait::Step MemoryWait::take_step() {
  if (std::exchange(is_stop_due_, false)) return Step::kStop;
  if (!paused_until_ || Clock::now() < *paused_until_) return Step::kNone;
  paused_until_.reset();
  return Step::kContinue;
}

bool MemoryWait::set_reason(std::string reason) {
  if (reason.empty() && reason_.empty()) return false;
  const auto now = Clock::now();
  // After an attempt that has failed, the thread takes a moment to ask again.
  if (reason_.empty() && now - last_waited_ > kUntoldWait) {
    since_ = now;
    told_ = false;
  }
  last_waited_ = now;
  reason_ = std::move(reason);
  return !reason_.empty() && now - since_ >= kUntoldWait && !std::exchange(told_, true);
}

}  // namespace drover
