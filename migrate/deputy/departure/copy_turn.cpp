#include "migrate/deputy/departure/copy_turn.h"

#include <fcntl.h>

#include <cerrno>
#include <utility>

namespace drover {

bool CopyTurn::take() {
  for (unsigned turn = 0; turn < turns_ && !taken_; ++turn)
    if (set_lock(F_WRLCK, turn)) taken_ = turn;
  began_ = std::chrono::steady_clock::now();
  return taken_.has_value();
}

void CopyTurn::end_if_over() {
  if (std::chrono::steady_clock::now() - began_ > kLongest) end();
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
