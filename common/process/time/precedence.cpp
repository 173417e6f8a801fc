#include "common/process/time/precedence.h"

#include <sys/resource.h>

#include <cerrno>
#include <utility>

#include "common/process/time/short_slice.h"

namespace drover {

Precedence::Precedence(pid_t tid) : tid_(tid) {
  errno = 0;
  const int nice = getpriority(PRIO_PROCESS, static_cast<id_t>(tid));
  if (errno != 0) return;
  if (setpriority(PRIO_PROCESS, static_cast<id_t>(tid), kNice) == 0)
    before_ = nice;
  else
    slice_before_ = set_slice(tid, kShortSlice);
}

Precedence::Precedence(Precedence&& other) noexcept
    : tid_(other.tid_),
      before_(std::exchange(other.before_, kNice)),
      slice_before_(std::exchange(other.slice_before_, {})) {}

Precedence::~Precedence() {
  if (slice_before_.count() != 0) set_slice(tid_, slice_before_);
  if (before_ == kNice || getpriority(PRIO_PROCESS, static_cast<id_t>(tid_)) != kNice) return;
  setpriority(PRIO_PROCESS, static_cast<id_t>(tid_), before_);
}

}  // namespace drover
