// Gives the files of tasks their times. The kernel does so as the commit changes them, which keeps
// the order with the files of other processes. But its clock moves only with each tick
// (current_time in fs/inode.c), and a commit does in microseconds what has taken its task seconds.
// So a time that is not later than the one before is advanced.
#pragma once

#include <sys/stat.h>

#include <array>
#include <map>

#include "migrate/tasks/task.h"

namespace drover::tasks {

/// For one commit.
class CommitClock {
 public:
  /// What a double can still tell apart, as Python and JavaScript have times.
  static constexpr std::int64_t kStepNs = 1000;
  /// Two of the longest ticks. A file that is further behind has the time of another machine, or of
  /// a file system that counts in seconds.
  static constexpr std::int64_t kMostAdvanceNs = 20'000'000;

  /// `last_ns`: the last time that a file was given, which the next commit needs.
  explicit CommitClock(std::int64_t& last_ns) : last_ns_(last_ns) {}

  /// The file has just been given the present time, where the task's got `own_ns`. It is named as
  /// for utimensat(2), or by `fd` alone if the path is null. Only its owner can advance that.
  void settle(int fd, const char* path, std::int64_t own_ns);
  /// For utimensat(2): access and modification.
  std::array<timespec, 2> times_of(const wire::Effect& effect);

  /// What CLOCK_REALTIME_COARSE must have reached before anybody is told that the task has ended,
  /// or a file that they make could look older than the task's.
  std::int64_t due_ns() const { return due_ns_; }
  static void await(std::int64_t due_ns);

 private:
  timespec time_of(const wire::FileTime& time);

  std::int64_t& last_ns_;
  std::int64_t due_ns_ = 0;
  std::map<std::int64_t, std::int64_t> given_;  // for each of the task's times
};

}  // namespace drover::tasks
