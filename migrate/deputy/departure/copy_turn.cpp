#include "migrate/deputy/departure/copy_turn.h"

#include <fcntl.h>

#include <cerrno>
#include <utility>

#include "common/kernel_file.h"

namespace drover {
namespace {

/// For how long this thread has waited for a CPU (the kernel's scheduler/sched-stats.rst).
std::chrono::nanoseconds own_run_delay() {
  const auto words = split_words(read_kernel_text("/proc/thread-self/schedstat"));
  return std::chrono::nanoseconds(words.size() > 1 ? parse_number(words[1]).value_or(0) : 0);
}

}  // namespace

bool CopyTurn::take() {
  for (unsigned turn = 0; turn < turns_ && !taken_; ++turn)
    if (set_lock(F_WRLCK, turn)) taken_ = turn;
  began_ = std::chrono::steady_clock::now();
  if (taken_) delay_before_ = own_run_delay();
  return taken_.has_value();
}

void CopyTurn::end_if_over() {
  const auto held = std::chrono::steady_clock::now() - began_;
  if (taken_ && held > kLongest && held - (own_run_delay() - delay_before_) > kLongest) end();
}

void CopyTurn::end() {
  if (const auto turn = std::exchange(taken_, std::nullopt)) set_lock(F_UNLCK, *turn);
}

// Without locks nobody waits.
bool CopyTurn::set_lock(short kind, unsigned turn) const {
  constexpr off_t kBehindAnyEnd = off_t{1} << 40;
  struct flock lock {
    kind, SEEK_SET, kBehindAnyEnd + turn, 1, 0
  };
  return fcntl(file_.get(), F_SETLK, &lock) == 0 || errno != EAGAIN;
}

}  // namespace drover
