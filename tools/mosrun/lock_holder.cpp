#include "tools/mosrun/lock_holder.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <thread>

#include "common/process/proc_stat.h"
#include "common/process/wait_status.h"
#include "tools/mosrun/checkpoints.h"
#include "tools/mosrun/files.h"
#include "tools/mosrun/job_end.h"

namespace drover::mosrun {
namespace {

constexpr std::chrono::milliseconds kHolderFirstPause{20};
constexpr std::chrono::milliseconds kHolderLongestPause{1000};

std::optional<int> status_of_zombie(const Pidfd& process, pid_t pid) {
  // A reader who may not trace the process gets 0 for both. Otherwise a zombie's wchan is 1.
  const auto stat = ProcStat::read(pid);
  if (!stat || (*stat)[ProcStat::kWchan] == 0) return std::nullopt;
  return wait_status_of_unreaped(process, stat);
}

// The kernel tells migrated a moment after the process has ended.
std::optional<int> await_wait_status(const JobRequest& job, const Pidfd& process, pid_t pid) {
  for (auto pause = kHolderFirstPause; pause < kHolderLongestPause / 2; pause *= 2) {
    if (const auto status = status_of_zombie(process, pid)) return status;
    if (const auto status = wait_status_of_reaped(process)) return status;
    if (const auto status = reported_wait_status(job.run_dir, pid)) return status;
    std::this_thread::sleep_for(pause);
  }
  return std::nullopt;
}

/// `first` is the pid of `process` if that becomes the job, or else 0.
[[noreturn]] void hold_until_end(const JobRequest& job, const OwnedFd& lock, const Pidfd& process,
                                 pid_t first) {
  ::prctl(PR_SET_NAME, "mosrun-lock", 0, 0, 0);
  close_all_but({lock.get(), process.get()});
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    if (stream != lock.get() && stream != process.get()) ::close(stream);
  [[maybe_unused]] const int moved = ::chdir("/");
  while (!process.has_ended(kForever)) {
  }
  if (const auto status = first == 0 ? std::nullopt : await_wait_status(job, process, first))
    note_if_finished(lock, end_of_job(job.run_dir, first, *status, IfUnanswered::kTrustStatus));
  for (auto pause = kHolderFirstPause;; pause = std::min(2 * pause, kHolderLongestPause)) {
    const auto unused = await_unused(job, kNoWait);
    if (unused || unused.error().kind != ErrorKind::kTryAgain) ::_exit(0);
    std::this_thread::sleep_for(pause);
  }
}

}  // namespace

// Not a child, which the program might wait for, and CRIU would dump.
Status hold_for_job(const JobRequest& job, const OwnedFd& lock, bool becomes_job) {
  const pid_t pid = ::getpid();
  DROVER_TRY(const Pidfd self, Pidfd::open(pid));
  const pid_t child = ::fork();
  if (child < 0) return errno_error("fork");
  if (child == 0) {
    ::setsid();
    const pid_t holder = ::fork();
    if (holder == 0) hold_until_end(job, lock, self, becomes_job ? pid : 0);
    ::_exit(holder < 0 ? errno : 0);
  }
  int status = 0;
  ::waitpid(child, &status, 0);
  return status == 0 ? Status{} : Error{WEXITSTATUS(status), "fork"};
}

}  // namespace drover::mosrun
