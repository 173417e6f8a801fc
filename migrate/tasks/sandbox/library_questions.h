// Tells the questions about descriptors 1 and 2 that libraries ask by themselves from those whose
// answers a program may use. Size and offset of a shared file are facts, so without this no two
// tasks could print to one log.
#pragma once

#include <sys/user.h>

#include <array>
#include <map>

#include "migrate/tasks/sandbox/launcher.h"

namespace drover::tasks {

class LibraryQuestions {
 public:
  /// Of a thread that is stopped in lseek(2) for its offset.
  bool is_probe_of_offset(pid_t thread, int fd) { return threads_[thread].offsets.goes_on(fd); }
  /// Of a thread that is stopped in fstat(2), or the like, for a standard stream.
  Asker asker_of_status(pid_t thread, const user_regs_struct& registers);
  /// That thread has executed a program, or has ended.
  void forget(pid_t thread) { threads_.erase(thread); }

 private:
  /// As they start, the runtimes of Python, Perl, Node.js and Fortran ask about descriptors 0, 1
  /// and 2 in turn, some twice.
  struct Probe {
    int fd = -1, times = 0;

    bool goes_on(int next);
  };
  struct Thread {
    Probe offsets, statuses;
    std::array<bool, 3> has_asked{};  // for the status of each, apart from a probe
  };

  std::map<pid_t, Thread> threads_;
};

}  // namespace drover::tasks
