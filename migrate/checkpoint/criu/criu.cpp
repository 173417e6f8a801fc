#include "migrate/checkpoint/criu/criu.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "common/local/messages.h"
#include "common/local/socket.h"
#include "common/signal_set.h"

namespace drover::checkpoint {
namespace {

constexpr std::chrono::milliseconds kBetweenCriuChecks{1000};

/// CRIU must live to take its code out of the job again, also when a unit is stopped.
void shield_from_signals() {
  for (const int signal : {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGPIPE, SIGXFSZ})
    ::signal(signal, SIG_IGN);
  change_signal_mask(SIG_SETMASK, signal_set({}));
}

/// Comes back only if it fails.
Status become_criu(const CriuRun& run, const LocalSocket& socket) {
  shield_from_signals();
  if (run.prepare) {
    DROVER_CHECK(run.prepare());
    const pid_t inside = ::fork();
    if (inside < 0) return errno_error("fork");
    if (inside > 0) {
      ::close_range(0, ~0U, 0);
      ::_exit(::waitpid(inside, nullptr, 0) == inside ? 0 : 1);
    }
  }
  if (::fchdir(run.images) < 0) return errno_error("enter the directory of the images");
  const int null = ::open("/dev/null", O_RDWR);
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    if (::dup2(null, stream) < 0) return errno_error("/dev/null");
  ::close_range(3, ~0U, CLOSE_RANGE_CLOEXEC);
  for (const int fd : run.kept) ::fcntl(fd, F_SETFD, 0);
  ::fcntl(socket.fd(), F_SETFD, 0);
  const std::string fd = std::to_string(socket.fd());
  const char* const environment[] = {nullptr};
  ::execle(run.program.c_str(), "criu", "--no-default-config", "swrk", fd.c_str(), nullptr,
           environment);
  return errno_error(run.program);
}

Status converse(const CriuRun& run, pid_t child, LocalSocket& socket,
                const criu::Request& request) {
  static_cast<void>(socket.send(encode_message(request)));  // if it has ended, it has said why
  for (Status ours;;) {
    const auto packet = socket.receive(run.check ? kBetweenCriuChecks : kForever);
    if (!packet && packet.error().code == ETIMEDOUT) {
      Status checked = run.check();
      if (checked) continue;
      ::kill(child, SIGKILL);
      return ours ? checked : ours;
    }
    if (!packet || !*packet) return ours ? unexpected_state("CRIU was killed") : ours;
    DROVER_TRY(const auto response, decode_message<criu::Response>((*packet)->data, "CRIU"));
    if (!response.has_notification()) {
      if (!ours || response.success()) return ours;
      return unexpected_state("CRIU: " + plain_criu_error(response.error()));
    }
    criu::Request answer;
    answer.set_type(criu::Request::NOTIFY);
    answer.mutable_options()->set_images_dir_fd(-1);
    if (ours) ours = run.notified(response.notification(), *answer.mutable_options());
    answer.set_notify_success(ours.ok());
    DROVER_CHECK(socket.send(encode_message(answer)));
  }
}

}  // namespace

Status run_criu(const CriuRun& run, criu::Request request) {
  criu::Options& options = *request.mutable_options();
  options.set_images_dir_fd(-1);
  options.set_images_dir("/proc/self/cwd");  // CRIU resolves it, and "." may be on no mount of its
  options.set_log_file(kCriuLog);
  options.set_unprivileged(true);
  options.set_shell_job(true);
  options.set_file_locks(true);
  options.set_manage_cgroups(false);
  options.set_notify_scripts(true);
  DROVER_TRY(auto sockets, LocalSocket::pair());
  const pid_t child = ::fork();
  if (child < 0) return errno_error("fork");
  if (child == 0) {
    sockets.first.release().reset();
    criu::Response failure;
    failure.set_error(become_criu(run, sockets.second).error().message());
    static_cast<void>(sockets.second.receive(kForever));  // unread, it would reset the connection
    static_cast<void>(sockets.second.send(encode_message(failure)));
    ::_exit(1);
  }
  sockets.second.release().reset();
  Status outcome = converse(run, child, sockets.first, request);
  sockets.first.release().reset();
  ::waitpid(child, nullptr, 0);
  return outcome;
}

// "(00.012345)  17: Error (criu/files.c:1234): words"
std::string plain_criu_error(std::string_view line) {
  const std::size_t mark = line.find("Error (");
  const std::size_t words = mark == std::string_view::npos ? mark : line.find("): ", mark);
  if (words != std::string_view::npos) line.remove_prefix(words + 3);
  line = line.substr(0, line.find('\n'));
  return line.empty() ? "failed" : std::string(line);
}

}  // namespace drover::checkpoint
