#include "migrate/tasks/agent/commit_clock.h"

#include <fcntl.h>

#include <algorithm>
#include <thread>

#include "common/clock.h"

namespace drover::tasks {

void CommitClock::settle(int fd, const char* path, std::int64_t own_ns) {
  struct stat status {};
  if ((path ? ::fstatat(fd, path, &status, AT_SYMLINK_NOFOLLOW) : ::fstat(fd, &status)) < 0) return;
  const std::int64_t stamped_ns = in_ns(status.st_mtim);
  // One call of the task may have changed a file and its directory.
  const auto [given, is_new] = given_.try_emplace(own_ns, last_ns_ + kStepNs);
  const std::int64_t advance_ns = given->second - stamped_ns;
  const timespec time = time_at(given->second);
  const bool is_unread = in_ns(status.st_atim) == stamped_ns;
  const std::array<timespec, 2> times{is_unread ? time : timespec{0, UTIME_OMIT}, time};
  if (advance_ns > 0 && advance_ns <= kMostAdvanceNs && status.st_uid == ::geteuid() &&
      (path ? ::utimensat(fd, path, times.data(), AT_SYMLINK_NOFOLLOW)
            : ::futimens(fd, times.data())) == 0) {
    due_ns_ =
        std::max({due_ns_, now_ns(CLOCK_REALTIME), now_ns(CLOCK_REALTIME_COARSE) + advance_ns});
    last_ns_ = given->second;
    return;
  }
  if (is_new) given->second = stamped_ns;
  if (advance_ns <= 0 || advance_ns > kMostAdvanceNs) last_ns_ = stamped_ns;
}

std::array<timespec, 2> CommitClock::times_of(const wire::Effect& effect) {
  constexpr timespec kUnchanged{0, UTIME_OMIT};
  return {effect.has_accessed() ? time_of(effect.accessed()) : kUnchanged,
          effect.has_modified() ? time_of(effect.modified()) : kUnchanged};
}

// A clock that is set back is not waited for.
void CommitClock::await(std::int64_t due_ns) {
  constexpr std::chrono::microseconds kPause{250};
  const auto end = std::chrono::steady_clock::now() + std::chrono::nanoseconds(2 * kMostAdvanceNs);
  while (now_ns(CLOCK_REALTIME_COARSE) < due_ns && std::chrono::steady_clock::now() < end)
    std::this_thread::sleep_for(kPause);
}

// The copy of a time that no file has kept goes between its neighbors.
timespec CommitClock::time_of(const wire::FileTime& time) {
  if (time.origin() == wire::FileTime::CHOSEN) return time_at(time.ns());
  if (time.origin() == wire::FileTime::NOW) return {0, UTIME_NOW};
  const auto later = given_.lower_bound(time.ns());
  if (later != given_.end() && later->first == time.ns()) return time_at(later->second);
  if (later != given_.end()) return time_at(later->second - kStepNs / 2);
  last_ns_ = std::max(last_ns_ + kStepNs, now_ns(CLOCK_REALTIME));
  due_ns_ = std::max(due_ns_, last_ns_);
  return time_at(given_[time.ns()] = last_ns_);
}

}  // namespace drover::tasks
