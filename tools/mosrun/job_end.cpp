#include "tools/mosrun/job_end.h"

#include <sys/prctl.h>
#include <sys/wait.h>

#include <chrono>
#include <csignal>
#include <cstdint>

#include "common/local/client.h"

namespace drover::mosrun {

JobEnd end_of_job(const std::string& run_dir, pid_t pid, int wait_status) {
  constexpr std::chrono::seconds kPatience{3};
  if (wait_status == 0) return {};
  auto client = LocalClient::connect(run_dir);
  local::Request request;
  request.mutable_list_processes()->set_pid(pid);
  request.mutable_list_processes()->set_after(UINT64_MAX);
  const auto reply = client ? client->ask_one(request, kPatience) : client.error();
  // As a shell passes it on, or directly.
  const int signal =
      WIFSIGNALED(wait_status) ? WTERMSIG(wait_status) : WEXITSTATUS(wait_status) - 128;
  if (!reply) return {wait_status, signal == SIGKILL ? kUnknownNode : "", signal == SIGKILL};
  const local::ProcessList& job = reply->processes();
  return {wait_status, job.lost_on(),
          !job.lost_on().empty() || (job.stopped_at_checkpoint() && signal == SIGKILL),
          job.restart_obstacle()};
}

int end_like(int wait_status) {
  if (!WIFSIGNALED(wait_status)) return WEXITSTATUS(wait_status);
  const int signal = WTERMSIG(wait_status);
  ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);  // its core would replace the job's
  ::signal(signal, SIG_DFL);
  sigset_t only;
  ::sigemptyset(&only);
  ::sigaddset(&only, signal);
  ::sigprocmask(SIG_UNBLOCK, &only, nullptr);
  ::raise(signal);
  return 128 + signal;
}

}  // namespace drover::mosrun
