// job-parent: what mosrun becomes when its job needs a parent, for a cluster of its own or for
// Yama. It runs mosrun again as its child, passes signals on, and ends as the job has. Started as
//
//   job-parent hosts LIST | allocation "" | none ""  MOSRUN [ARG...]
#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include <iostream>

#include "common/crash_report.h"
#include "common/signal_set.h"
#include "common/text.h"
#include "common/version.h"
#include "tools/borrow/home_client.h"
#include "tools/borrow/slot.h"
#include "tools/borrow/tracing_grants.h"
#include "tools/mosrun/group_witness.h"
#include "tools/mosrun/job_end.h"
#include "tools/mosrun/start.h"

namespace drover::borrow {
namespace {

using mosrun::say;

Result<HomeClient> start_cluster(const std::string& source, const std::string& hosts) {
  std::vector<Lender> lenders;
  if (source == "hosts") {
    const auto named = ssh_lenders({hosts});
    if (!named) return named.error().within("--hosts");
    lenders = *named;
  } else if (const auto others = allocation_lender()) {
    lenders.push_back(*others);
  }
  DROVER_TRY(HomeClient home, HomeClient::start(HomeClient::Life::kWithThisProcess));
  DROVER_CHECK(home.borrow(lenders, HomeClient::Wait::kWithGrace, [](const wire::News& news) {
    if (news.kind() == wire::News::WARNING) say(news.node() + ": " + news.text());
    if (news.kind() == wire::News::FAILED) say(news.node() + " is left out: " + news.text());
  }));
  ::setenv(kConfigVariable, home.config().c_str(), 1);
  return home;
}

/// Reaps the orphans that have ended. Gives the job's newest wait status, if it has changed.
std::optional<int> reap(pid_t job) {
  std::optional<int> newest;
  int status = 0;
  for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG | WUNTRACED | WCONTINUED)) > 0;)
    if (child == job) newest = status;
  return newest;
}

void stop_by(int signal) {
  ::raise(signal);
  change_signal_mask(SIG_SETMASK, change_signal_mask(SIG_UNBLOCK, signal_set({signal})));
}

// This process stops only if both it and the job were meant to. Whoever has stopped just the job
// would not continue its parent.
int await_job(pid_t job, const sigset_t& signals, std::optional<LocalListener>& listener) {
  const mosrun::GroupWitness witness;
  const OwnedFd events(::signalfd(-1, &signals, SFD_NONBLOCK));
  std::array<pollfd, 2> waits{
      {{events.get(), POLLIN, 0}, {listener ? listener->fd() : -1, POLLIN, 0}}};
  bool is_job_stopped = false;
  for (int stop = 0;; ::poll(waits.data(), waits.size(), -1)) {
    if (waits[1].revents != 0) grant_tracing(*listener, job);
    for (signalfd_siginfo info{}; ::read(events.get(), &info, sizeof info) > 0;) {
      const int signal = static_cast<int>(info.ssi_signo);
      if (signal != SIGCHLD) witness.pass_on(signal, static_cast<pid_t>(info.ssi_pid), job);
      if (signal == SIGTSTP || signal == SIGTTIN || signal == SIGTTOU) stop = signal;
      if (signal == SIGCONT) stop = 0;
    }
    if (const auto status = reap(job)) {
      if (WIFEXITED(*status) || WIFSIGNALED(*status)) return *status;
      is_job_stopped = WIFSTOPPED(*status);
    }
    if (is_job_stopped && stop != 0) stop_by(std::exchange(stop, 0));
  }
}

/// Gives the job's wait status. To kill this process kills the job, as if mosrun had become it.
Result<int> run_job(char** command, const OwnedFd& nothing) {
  std::optional<LocalListener> listener;
  if (yama_scope() > 0) {
    DROVER_CHECK(make_personal_directory());
    DROVER_TRY(LocalListener opened, LocalListener::open(parent_socket_path(::getpid())));
    listener.emplace(std::move(opened));
    ::prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
  }
  sigset_t signals{};
  ::sigfillset(&signals);
  const sigset_t mask = change_signal_mask(SIG_BLOCK, signals);
  const auto on_child = ::signal(SIGCHLD, SIG_DFL);
  const pid_t self = ::getpid();
  ::setenv(kParentVariable, std::to_string(self).c_str(), 1);
  const pid_t job = ::fork();
  if (job < 0) return errno_error("fork");
  if (job == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
    ::signal(SIGCHLD, on_child);
    change_signal_mask(SIG_SETMASK, mask);
    if (::getppid() == self) ::execv(command[0], command);
    say(errno_error(command[0]).message());
    ::_exit(1);
  }
  // Others in a pipeline are to notice when the job closes these.
  for (const int fd : {STDIN_FILENO, STDOUT_FILENO}) ::dup2(nothing.get(), fd);
  const int status = await_job(job, signals, listener);
  change_signal_mask(SIG_SETMASK, mask);
  return status;
}

Result<int> run(const std::string& source, const std::string& hosts, char** command) {
  // A standard descriptor that is closed must not become a socket, and is closed again for the job.
  OwnedFd nothing;
  do {
    static_cast<void>(nothing.release());
    nothing.reset(::open("/dev/null", O_RDWR | O_CLOEXEC));
  } while (nothing && nothing.get() <= STDERR_FILENO);
  std::optional<HomeClient> home;
  if (source != "none") {
    DROVER_TRY(home, start_cluster(source, hosts));
  }
  const auto status = run_job(command, nothing);
  if (home) static_cast<void>(home->release({}));
  return status;
}

}  // namespace
}  // namespace drover::borrow

int main(int argc, char** argv) {
  drover::report_crashes();
  using namespace drover;
  if (answer_version("job-parent", argc, argv)) return 0;
  if (argc < 4) {
    std::cerr << "job-parent: internal program, started by mosrun\n";
    return 2;
  }
  ::prctl(PR_SET_NAME, "mosrun");
  const auto status = borrow::run(argv[1], argv[2], argv + 3);
  if (status) return mosrun::end_like(*status);
  mosrun::say(status.error().message());
  return status.error().kind == ErrorKind::kInvalidInput ? 2 : 1;
}
