#include "tools/mosrun/keeper.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <filesystem>
#include <optional>
#include <thread>

#include "common/cpu/level.h"
#include "common/local/checkpoint_directory.h"
#include "common/local/messages.h"
#include "common/local/on_loss.h"
#include "common/process/pidfd.h"
#include "common/signal_set.h"
#include "tools/mosrun/files.h"
#include "tools/mosrun/stream_watch.h"

namespace drover::mosrun {
namespace {

constexpr int kFailure = 1 << 8;  // as a wait status
/// For what is left of a lost job to be gone, and for a migrated that is being restarted.
constexpr std::chrono::minutes kLossPatience{5};
/// So that a job which writes much does not wake us each time.
constexpr std::chrono::milliseconds kStreamPause{10};

/// Has the signals that are passed on wait for us while it lives. At other times they end us, which
/// is what their sender wants.
class HeldSignals {
 public:
  HeldSignals() {
    const sigset_t held =
        signals_not_ignored({SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM});
    ::sigprocmask(SIG_BLOCK, &held, &before_);
    waiting_.reset(::signalfd(-1, &held, SFD_CLOEXEC | SFD_NONBLOCK));
  }
  HeldSignals(const HeldSignals&) = delete;
  HeldSignals& operator=(const HeldSignals&) = delete;
  ~HeldSignals() { release(); }

  void release() const { ::sigprocmask(SIG_SETMASK, &before_, nullptr); }
  int fd() const { return waiting_.get(); }
  /// What comes from the keyboard has gone to the job as well, or to its restorer. True if one of
  /// them asks a program to end.
  bool pass_on(const Pidfd& process) const {
    bool ends = false;
    for (signalfd_siginfo info{}; ::read(waiting_.get(), &info, sizeof info) > 0;) {
      const auto signal = static_cast<int>(info.ssi_signo);
      if (info.ssi_code != SI_KERNEL || signal == SIGHUP) process.signal(signal);
      ends = ends || (signal != SIGUSR1 && signal != SIGUSR2 && signal != SIGALRM);
    }
    return ends;
  }

 private:
  sigset_t before_{};
  OwnedFd waiting_;
};

/// Gives our end of its descriptor 3.
Result<LocalSocket> start_restorer(const std::string& program) {
  constexpr int kItsSocket = 3;
  if (::access(program.c_str(), X_OK) < 0) return errno_error(program);
  DROVER_TRY(auto sockets, LocalSocket::pair());
  const pid_t child = ::fork();
  if (child < 0) return errno_error("fork");
  if (child > 0) return std::move(sockets.first);
  if (::dup2(sockets.second.fd(), kItsSocket) == kItsSocket && ::fcntl(kItsSocket, F_SETFD, 0) == 0)
    ::execl(program.c_str(), "restorer", nullptr);
  ::_exit(127);
}

Result<restart::Event> next_event(LocalSocket& restorer) {
  const auto packet = restorer.receive(kForever);
  if (!packet || !*packet) return process_gone("the restorer was killed");
  DROVER_TRY(auto event, decode_message<restart::Event>((*packet)->data, "restorer"));
  if (event.event_case() == restart::Event::kFailed) return refusal(event.failed());
  return event;
}

class Keeper {
 public:
  Keeper(JobRequest request, const Claim& claim, const KeeperHooks& hooks)
      : request_(std::move(request)),
        setting_(claim.setting),
        hooks_(hooks),
        restorer_(std::filesystem::path(own_program()).replace_filename("restorer")),
        restarts_on_loss_(request_.on_loss == on_loss_name(OnLoss::kRestart)) {}

  JobEnd run();

 private:
  Result<JobEnd> start();
  Result<JobEnd> restart(const std::string& lost_on);
  Result<JobEnd> restart_after(const JobEnd& loss);
  Result<Admission> admit_restored(const restart::Restored& restored, Place place) const;
  void wait_for(int end, const Pidfd& first, const HeldSignals& signals);
  void watch_streams(std::int64_t taken_ns);
  std::uint64_t newest_checkpoint() const;
  void say_how_to_go_on(const std::string& what) const;

  JobRequest request_;
  local::CheckpointSetting setting_;
  const KeeperHooks& hooks_;
  std::string restorer_;  // now: after an upgrade this program has no path
  bool restarts_on_loss_;
  sighandler_t inherited_on_child_ = SIG_DFL;
  std::optional<WatchableOutputs> outputs_;
  std::optional<StreamWatch> streams_;
  std::optional<std::uint64_t> told_to_end_after_;  // this checkpoint
  std::uint64_t restarted_from_ = 0;
  int restarts_ = 0;  // from that checkpoint
};

JobEnd Keeper::run() {
  inherited_on_child_ = ::signal(SIGCHLD, SIG_DFL);
  if (restarts_on_loss_ && !hooks_.has_own_streams) {
    outputs_.emplace();
    if (StreamWatch(request_.checkpoint_dir, 0).is_blind_to_input())
      say("--on-loss=restart: standard input cannot be watched; redirect it, or the job will not "
          "be restarted");
  }
  Result<JobEnd> end = hooks_.become_job ? start() : restart("");
  if (!end) {
    say(end.error().message());
    return {kFailure, "", /*can_go_on=*/!hooks_.become_job};
  }
  while (restarts_on_loss_ && !end->lost_on.empty() && end->lost_on != kUnknownNode) {
    JobEnd loss = *end;
    end = restart_after(loss);
    if (end) continue;
    say_how_to_go_on(loss.lost_on +
                     " is lost, and the job is not restarted: " + end.error().message());
    return loss;
  }
  if (end->can_go_on)
    say_how_to_go_on(end->lost_on.empty() ? "the job was stopped at a checkpoint"
                     : end->lost_on == kUnknownNode
                         ? "the job may have lost a process while migrated was down"
                         : "the job has not finished");
  return *end;
}

Result<JobEnd> Keeper::start() {
  watch_streams(0);
  const HeldSignals signals;
  const pid_t keeper = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) return errno_error("fork");
  if (child == 0) {
    signals.release();
    ::signal(SIGCHLD, inherited_on_child_);
    ::prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
    ::_exit(::getppid() == keeper ? hooks_.become_job() : 1);
  }
  DROVER_TRY(const Pidfd first, Pidfd::open(child));
  wait_for(first.get(), first, signals);
  int status = 0;
  ::waitpid(child, &status, 0);
  return end_of_job(request_.run_dir, child, status, hooks_.if_unanswered);
}

Result<JobEnd> Keeper::restart_after(const JobEnd& loss) {
  request_.patient = true;
  DROVER_TRY(setting_, await_unused(request_, kLossPatience));
  const std::uint64_t newest = newest_checkpoint();
  if (newest == 0) return refusal("it has no checkpoint yet");
  if (told_to_end_after_ == newest) return refusal("it was sent a signal to end");
  if (!loss.restart_obstacle.empty())
    return refusal("since its last checkpoint, " + loss.restart_obstacle);
  if (std::exchange(restarted_from_, newest) != newest) restarts_ = 0;
  if (++restarts_ > kMostRestarts)
    return refusal("it was lost " + std::to_string(restarts_) + " times since its last checkpoint");
  while (::waitpid(-1, nullptr, WNOHANG) > 0) {  // earlier restorers
  }
  return restart(loss.lost_on);
}

Result<JobEnd> Keeper::restart(const std::string& lost_on) {
  restart::Order order;
  order.set_directory(request_.checkpoint_dir);
  order.set_criu(setting_.criu());
  order.set_cpu(setting_.cpu());
  order.set_lost_on(lost_on);
  order.set_force(request_.forces_restart && lost_on.empty());
  if (streams_)
    for (const std::int64_t used : streams_->used_after_ns()) order.add_used_after_ns(used);
  DROVER_TRY(Place place, choose_place(request_, {"mosrun", "-R", request_.checkpoint_dir}));
  if (!place.why_home.empty() && lost_on.empty()) say(place.why_home + "; starting at home");
  if (hooks_.placed && lost_on.empty()) hooks_.placed();
  DROVER_TRY(LocalSocket restorer, start_restorer(restorer_));
  DROVER_CHECK(restorer.send(encode_message(order)));
  DROVER_TRY(const restart::Event restored, next_event(restorer));
  const pid_t pid = restored.restored().pid();
  DROVER_TRY(const Pidfd first, Pidfd::open(pid));
  const HeldSignals signals;
  {
    DROVER_TRY(const Admission admission, admit_restored(restored.restored(), std::move(place)));
    watch_streams(restored.restored().taken_ns());
    DROVER_CHECK(restorer.send(as_bytes("run")));
    DROVER_CHECK(next_event(restorer));
  }
  wait_for(restorer.fd(), first, signals);
  const auto ended = next_event(restorer);
  return end_of_job(request_.run_dir, pid, ended ? ended->wait_status() : SIGKILL,
                    hooks_.if_unanswered);
}

Result<Admission> Keeper::admit_restored(const restart::Restored& restored, Place place) const {
  JobRequest request = request_;
  request.restored = restored;
  const auto level = cpu_level_numbered(restored.cpu_level());
  request.cpu = level ? cpu_level_name(*level) : "";
  return register_job(request, std::move(place));
}

/// Until `end` is readable.
void Keeper::wait_for(int end, const Pidfd& first, const HeldSignals& signals) {
  for (;;) {
    std::array<pollfd, 3> watched = {
        {{end, POLLIN, 0}, {signals.fd(), POLLIN, 0}, {streams_ ? streams_->fd() : -1, POLLIN, 0}}};
    ::poll(watched.data(), watched.size(), -1);
    if (signals.pass_on(first)) told_to_end_after_ = newest_checkpoint();
    if (watched[0].revents != 0) return;
    if (watched[2].revents == 0 || !streams_) continue;
    streams_->take_events();
    std::this_thread::sleep_for(kStreamPause);
  }
}

void Keeper::watch_streams(std::int64_t taken_ns) {
  if (outputs_) streams_.emplace(request_.checkpoint_dir, taken_ns);
}

/// 0 if there is none.
std::uint64_t Keeper::newest_checkpoint() const {
  const std::vector<std::uint64_t> numbers = checkpoint_numbers(request_.checkpoint_dir);
  return numbers.empty() ? 0 : numbers.front();
}

void Keeper::say_how_to_go_on(const std::string& what) const {
  say(what +
      (newest_checkpoint() > 0 ? "; to restart it: mosrun -R " + request_.checkpoint_dir : ""));
}

}  // namespace

JobEnd keep_job(const JobRequest& request, const Claim& claim, const KeeperHooks& hooks) {
  return Keeper(request, claim, hooks).run();
}

}  // namespace drover::mosrun
