#include "migrate/checkpoint/restore/job_init.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <optional>

#include "common/local/messages.h"
#include "common/local/restart.pb.h"
#include "common/process/memory/memory_map.h"
#include "common/process/pidfd.h"
#include "common/process/proc_status.h"
#include "common/signal_set.h"
#include "migrate/checkpoint/criu/criu.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/images/images.h"
#include "migrate/checkpoint/rights/capabilities.h"
#include "migrate/checkpoint/rights/namespaces.h"
#include "migrate/process_status.h"

namespace drover::checkpoint {
namespace {

/// Those that terminals, shells and supervisors send to a process group, and SIGCHLD.
sigset_t awaited_signals() {
  return signals_not_ignored(
      {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGTSTP, SIGCONT, SIGWINCH});
}

/// A reader of the job's output is to see its end when the job closes it.
void let_go_of_streams() {
  const OwnedFd null(::open("/dev/null", O_RDWR | O_CLOEXEC));
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) ::dup2(null.get(), stream);
}

class JobInit {
 public:
  JobInit(const InitSettings& settings, const Checkpoint& checkpoint, LocalSocket& mosrun)
      : settings_(settings), checkpoint_(checkpoint), mosrun_(mosrun) {}

  Status restore();
  void serve();

 private:
  enum class Phase : std::uint8_t { kForking, kRestored, kRunning };

  Status ask_to_run(pid_t root);
  bool has_lost_a_process() const;
  bool reap();

  const InitSettings& settings_;
  const Checkpoint& checkpoint_;
  LocalSocket& mosrun_;
  OwnedFd outer_proc_;
  pid_t root_ = 0;  // until it has ended
  Phase phase_ = Phase::kForking;
};

// CRIU cannot dump a process whose session leader is outside of its pid namespace.
Status JobInit::restore() {
  outer_proc_.reset(::open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!outer_proc_ || ::setsid() < 0) return errno_error("start the job's init process");
  DROVER_CHECK(furnish_namespaces(settings_.pids.first_free));
  DROVER_TRY(const NamedFile images, NamedFile::open(settings_.images, O_PATH | O_DIRECTORY));
  CriuRun run{settings_.criu, images.fd.get()};
  criu::Request request;
  request.set_type(criu::Request::RESTORE);
  criu::Options& options = *request.mutable_options();
  options.set_restore_as_sibling(true);
  options.set_skip_file_rwx_check(true);
  std::array<OwnedFd, 3> streams;
  for (unsigned stream = 0; stream < streams.size(); ++stream) {
    streams[stream].reset(::fcntl(static_cast<int>(stream), F_DUPFD_CLOEXEC, 0));
    if (!streams[stream]) return errno_error("standard streams");
    run.kept.push_back(streams[stream].get());
    criu::InheritedFd& inherited = *options.add_inherited();
    inherited.set_key(stream_key(stream));
    inherited.set_fd(streams[stream].get());
  }
  run.notified = [this](const criu::Notification& step, criu::Options&) {
    if (step.script() == "pre-resume") phase_ = Phase::kRunning;
    return step.script() == "post-restore" ? ask_to_run(step.pid()) : Status{};
  };
  // In its last steps CRIU waits for ever for a process that has been killed (criu/cr-restore.c,
  // restore_root_task).
  run.check = [this] {
    return has_lost_a_process() ? process_gone("the job was killed during its restart") : Status{};
  };
  DROVER_CHECK(run_criu(run, request));
  // No shell knows of it any more that could continue it.
  if (checkpoint_.manifest.suspended()) ::kill(-1, SIGCONT);
  restart::Event event;
  event.set_runs(true);
  return mosrun_.send(encode_message(event));
}

// The fdinfo of a pidfd has the pid that the process has for the /proc through which it is read.
Status JobInit::ask_to_run(pid_t root) {
  root_ = root;
  phase_ = Phase::kRestored;
  // Only now: had CRIU failed, the next restart would have needed the old logs.
  DROVER_CHECK(ChangeLogs(parent_path(checkpoint_.path))
                   .begin(checkpoint_.manifest.change_log(), settings_.next_log));
  DROVER_TRY(const Pidfd pidfd, Pidfd::open(root));
  DROVER_TRY(std::string info,
             read_proc_file(outer_proc_, "self/fdinfo/" + std::to_string(pidfd.get())));
  restart::Event event;
  restart::Restored& restored = *event.mutable_restored();
  restored.set_pid(static_cast<pid_t>(ProcStatus(std::move(info)).decimal("Pid").value_or(0)));
  restored.set_cpu_level(checkpoint_.manifest.cpu_level());
  restored.set_interval_ms(checkpoint_.manifest.interval_ms());
  restored.set_taken_ns(checkpoint_.manifest.taken_ns());
  DROVER_CHECK(mosrun_.send(encode_message(event)));
  DROVER_TRY(const auto answer, mosrun_.receive(kForever));
  return answer ? Status{} : unreachable("mosrun has given up");
}

// The images say which processes there must be: a list made from /proc would lack one that has
// just been killed, or could not tell it from a zombie of the job's.
bool JobInit::has_lost_a_process() const {
  return phase_ != Phase::kRunning && std::ranges::any_of(settings_.pids.living, [this](pid_t pid) {
           const auto process = read_process(pid);
           return process ? process->state == 'Z' : phase_ == Phase::kRestored;
         });
}

// The job's process group has no terminal that could stop it.
void JobInit::serve() {
  const sigset_t awaited = awaited_signals();
  const OwnedFd signals(::signalfd(-1, &awaited, SFD_CLOEXEC));
  while (reap()) {
    std::array<pollfd, 2> watched = {
        {{signals.get(), POLLIN, 0}, {root_ != 0 ? mosrun_.fd() : -1, POLLIN, 0}}};
    ::poll(watched.data(), watched.size(), -1);
    if (watched[1].revents != 0) return;
    signalfd_siginfo info{};
    if (watched[0].revents == 0 || ::read(signals.get(), &info, sizeof info) <= 0) continue;
    const auto signal = static_cast<int>(info.ssi_signo);
    // Only a sender outside of the namespace has no pid.
    if (signal != SIGCHLD && info.ssi_pid == 0) ::kill(-1, signal == SIGTSTP ? SIGSTOP : signal);
  }
}

/// False when no process is left.
bool JobInit::reap() {
  int status = 0;
  pid_t pid = 0;
  while ((pid = ::waitpid(-1, &status, WNOHANG | __WALL)) > 0) {
    if (pid != root_) continue;
    root_ = 0;
    restart::Event event;
    event.set_wait_status(status);
    static_cast<void>(mosrun_.send(encode_message(event)));
  }
  return pid == 0;
}

[[noreturn]] void become_init(const InitSettings& settings, const Checkpoint& checkpoint,
                              std::optional<Store>& store, LocalSocket& mosrun) {
  ::prctl(PR_SET_NAME, "mosrun-init", 0, 0, 0);
  JobInit init(settings, checkpoint, mosrun);
  const Status restored = init.restore();
  store->discard_draft(/*keep_log=*/!restored);
  if (!restored) {
    restart::Event event;
    event.set_failed(restored.error().message());
    static_cast<void>(mosrun.send(encode_message(event)));
    ::_exit(1);
  }
  store->remove_after(checkpoint.number);
  store.reset();
  let_go_of_streams();
  static_cast<void>(Capabilities().apply());
  init.serve();
  ::_exit(0);
}

}  // namespace

Status run_job_init(const InitSettings& settings, const Checkpoint& checkpoint, Store store,
                    LocalSocket& mosrun) {
  std::optional<Store> held(std::move(store));
  const sigset_t awaited = awaited_signals();
  ::sigprocmask(SIG_BLOCK, &awaited, nullptr);
  const pid_t init = ::fork();
  if (init < 0) return errno_error("fork");
  if (init == 0) become_init(settings, checkpoint, held, mosrun);
  held.reset();
  mosrun.release().reset();
  let_go_of_streams();
  static_cast<void>(Capabilities().apply());
  while (::waitpid(init, nullptr, WNOHANG) == 0)
    if (const int signal = ::sigwaitinfo(&awaited, nullptr); signal > 0 && signal != SIGCHLD)
      ::kill(init, signal);
  return {};
}

}  // namespace drover::checkpoint
