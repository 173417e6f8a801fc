#include "tools/mosrun/report.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>

#include "common/signal_set.h"
#include "tools/mosrun/group_witness.h"
#include "tools/mosrun/job_end.h"
#include "tools/mosrun/start.h"

namespace drover::mosrun {
namespace {

/// Leaves it a zombie, in which migrated can still read the CPU time of all its children.
void await_zombie(pid_t job, const sigset_t& signals, const GroupWitness& witness) {
  for (;;) {
    siginfo_t info{};
    if (waitid(P_PID, static_cast<id_t>(job), &info, WEXITED | WNOWAIT | WNOHANG) != 0 ||
        info.si_pid != 0)
      return;
    const int signal = sigwaitinfo(&signals, &info);
    if (signal <= 0 || signal == SIGCHLD) continue;
    witness.pass_on(signal, info.si_pid, job);
  }
}

void print_report(const std::string& run_dir, pid_t job) {
  std::error_code error;
  const std::string mosstat =
      std::filesystem::read_symlink("/proc/self/exe", error).replace_filename("mosstat");
  const pid_t child = fork();
  if (child == 0) {
    dup2(STDERR_FILENO, STDOUT_FILENO);
    execl(mosstat.c_str(), "mosstat", "--run-dir", run_dir.c_str(), "--report",
          std::to_string(job).c_str(), nullptr);
  }
  if (child <= 0) say(errno_error(mosstat).message());
  if (child == 0) _exit(1);
  if (child > 0) waitpid(child, nullptr, 0);
}

}  // namespace

int run_and_report(const std::string& run_dir, const std::function<int()>& become_job) {
  const sigset_t signals =
      signal_set({SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2});
  sigset_t mask;
  sigprocmask(SIG_BLOCK, &signals, &mask);
  const auto on_child = signal(SIGCHLD, SIG_DFL);
  const pid_t job = fork();
  if (job < 0) {
    say(errno_error("fork").message());
    return 1;
  }
  if (job == 0) {
    signal(SIGCHLD, on_child);
    sigprocmask(SIG_SETMASK, &mask, nullptr);
    return become_job();
  }
  await_zombie(job, signals, GroupWitness());
  print_report(run_dir, job);
  int status = 0;
  waitpid(job, &status, 0);
  sigprocmask(SIG_SETMASK, &mask, nullptr);
  return end_like(status);
}

}  // namespace drover::mosrun
