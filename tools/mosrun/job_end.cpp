#include "tools/mosrun/job_end.h"

#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <thread>

#include "common/local/client.h"
#include "common/signal_set.h"
#include "tools/mosrun/start.h"

namespace drover::mosrun {
namespace {

/// kUnreachable if migrated does not answer.
Result<local::ProcessList> ask_about_job(const std::string& run_dir, pid_t pid) {
  auto client = LocalClient::connect(run_dir);
  local::Request request;
  request.mutable_list_processes()->set_pid(pid);
  request.mutable_list_processes()->set_after(UINT64_MAX);
  const auto reply = client ? client->ask_one(request) : client.error();
  if (reply) return reply->processes();
  return client && !client->lost() ? reply.error() : unreachable(reply.error().message());
}

/// As a shell passes it on, or directly; 0 if there is none.
int fatal_signal(int wait_status) {
  if (WIFSIGNALED(wait_status)) return WTERMSIG(wait_status);
  const int signal = WEXITSTATUS(wait_status) - 128;
  return signal > 0 && signal < NSIG ? signal : 0;
}

bool is_asked_to_end() {
  sigset_t pending;
  ::sigpending(&pending);
  return std::ranges::any_of(std::array{SIGHUP, SIGINT, SIGQUIT, SIGTERM},
                             [&](int signal) { return ::sigismember(&pending, signal) == 1; });
}

}  // namespace

bool JobEnd::has_finished() const { return !can_go_on && fatal_signal(wait_status) == 0; }

JobEnd end_of_job(const std::string& run_dir, pid_t pid, int wait_status,
                  IfUnanswered if_unanswered) {
  constexpr std::chrono::milliseconds kPause{250};
  constexpr std::uint64_t kQuietTries = 12;
  const bool is_killed = fatal_signal(wait_status) == SIGKILL;
  for (std::uint64_t tries = 1;; ++tries) {
    const auto job = ask_about_job(run_dir, pid);
    if (job)
      return {wait_status, job->lost_on(),
              !job->lost_on().empty() || (job->stopped_at_checkpoint() && is_killed),
              job->restart_obstacle(), job->ran_on()};
    if (is_killed) break;
    if (job.error().kind != ErrorKind::kUnreachable || if_unanswered == IfUnanswered::kTrustStatus)
      return {wait_status};
    if (if_unanswered == IfUnanswered::kTakeForLost || is_asked_to_end()) break;
    if (tries == kQuietTries) say("waiting for migrated: " + job.error().message());
    std::this_thread::sleep_for(kPause);
  }
  return {wait_status, kUnknownNode, /*can_go_on=*/true};
}

std::optional<int> reported_wait_status(const std::string& run_dir, pid_t pid) {
  const auto job = ask_about_job(run_dir, pid);
  return job && job->has_wait_status() ? std::optional(job->wait_status()) : std::nullopt;
}

std::optional<std::chrono::system_clock::time_point> last_restart(const std::string& run_dir,
                                                                  pid_t pid) {
  const auto job = ask_about_job(run_dir, pid);
  if (!job || job->restarted_us() == 0) return std::nullopt;
  return std::chrono::system_clock::time_point(std::chrono::microseconds(job->restarted_us()));
}

int end_like(int wait_status) {
  if (!WIFSIGNALED(wait_status)) return WEXITSTATUS(wait_status);
  const int signal = WTERMSIG(wait_status);
  ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);  // its core would replace the job's
  ::signal(signal, SIG_DFL);
  change_signal_mask(SIG_UNBLOCK, signal_set({signal}));
  ::raise(signal);
  return 128 + signal;
}

}  // namespace drover::mosrun
