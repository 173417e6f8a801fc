#include "tools/mosrun/command_process.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <array>
#include <climits>
#include <cstdlib>
#include <functional>
#include <vector>

#include "common/local/on_loss.h"
#include "tools/mosrun/checkpoints.h"
#include "tools/mosrun/files.h"
#include "tools/mosrun/keeper.h"

namespace drover::mosrun {
namespace {

/// The first byte of a report, which is written at once (pipe(7), PIPE_BUF).
constexpr char kHasStarted = 'S';
constexpr char kCannotStart = 'E';
constexpr char kCanGoOn = 'C';
constexpr char kHasEnded = 'H';

/// The command line of mosrun that asks for the same, of a job that is to start on a given node.
std::vector<std::string> options_of(const JobRequest& job) {
  std::vector<std::string> words = {"--run-dir", job.run_dir, "--run-on", job.node};
  // A job keeps --on-loss=restart, like its checkpoints.
  if (job.on_loss == on_loss_name(OnLoss::kKill) || job.on_loss == on_loss_name(OnLoss::kWait))
    words.insert(words.end(), {"--on-loss", job.on_loss});
  if (job.never_automatic) words.emplace_back("--local");
  if (job.keep_memory) words.emplace_back("--keep-memory");
  if (job.synchronous) words.emplace_back("--sync");
  if (job.protect != ProtectMode::kOn)
    words.insert(words.end(), {"--protect", std::string(protect_mode_name(job.protect))});
  if (!job.cpu.empty()) words.insert(words.end(), {"--cpu", job.cpu});
  if (job.memory_bytes != 0)
    words.insert(words.end(), {"--memory", std::to_string(job.memory_bytes >> 20)});
  if (job.cpus != 0) words.insert(words.end(), {"--cpus-per-task", std::to_string(job.cpus)});
  if (!job.only_nodes.empty())
    words.insert(words.end(), {"--only", fmt::format("{}", fmt::join(job.only_nodes, ","))});
  return words;
}

void tell_parent(const OwnedFd& report, char kind, const std::string& words) {
  if (!write_whole(report.get(), (kind + words).substr(0, PIPE_BUF), "report")) ::_exit(1);
}

Status redirect(const Collected& output) {
  const OwnedFd nothing(::open("/dev/null", O_RDONLY | O_CLOEXEC));
  if (!nothing || ::dup2(nothing.get(), STDIN_FILENO) < 0) return errno_error("/dev/null");
  if (output.out &&
      (::dup2(output.out.get(), STDOUT_FILENO) < 0 || ::dup2(output.err.get(), STDERR_FILENO) < 0))
    return errno_error("dup2");
  return {};
}

/// Comes back only if that fails, with the exit status.
int become_command(const Launch& launch, const JobRequest& job, const std::string& command,
                   const Collected& output, const OwnedFd& report) {
  const bool one_program = starts_one_program(command);
  std::vector<std::string> words = {"/bin/sh", "-c", one_program ? "exec " + command : command};
  // The move to a given node begins with the first exec, which has to be that of the program.
  const bool by_mosrun =
      one_program && job.start == JobRequest::Start::kNode && job.tasks == TaskMode::kOff;
  auto admitted = admit(job, {command}, /*moves=*/!by_mosrun);
  const Status ready = admitted ? redirect(output) : Status(admitted.error());
  if (!ready) {
    tell_parent(report, kCannotStart, ready.error().message());
    return 1;
  }
  if (by_mosrun && admitted->warning.empty()) {
    admitted->masked = {};  // that one knows the program, and keeps what is set
    words = {"/bin/sh", "-c", R"(exec "$0" "$@" )" + command, launch.mosrun};
    for (std::string& option : options_of(job)) words.push_back(std::move(option));
  }
  if (job.checkpoint_dir.empty()) ::prctl(PR_SET_PDEATHSIG, 0, 0, 0, 0);
  tell_parent(report, kHasStarted, admitted->warning);
  ::setrlimit(RLIMIT_NOFILE, &launch.open_files);
  return execute(words, admitted->masked);
}

int keep_command(const Launch& launch, JobRequest job, const std::string& command,
                 const Collected& output, const OwnedFd& report, bool goes_on) {
  const auto claim = claim_directory(job, goes_on ? Purpose::kRestart : Purpose::kStart);
  const Status ready = claim ? redirect(output) : Status(claim.error());
  if (!ready) {
    tell_parent(report, kCannotStart, ready.error().message());
    return 1;
  }
  KeeperHooks hooks{.has_own_streams = true, .if_unanswered = IfUnanswered::kWait};
  if (goes_on)
    hooks.placed = [&] { tell_parent(report, kHasStarted, ""); };
  else
    hooks.become_job = [&] { return become_command(launch, job, command, output, report); };
  const JobEnd end = keep_job(job, *claim, hooks);
  if (end.can_go_on) tell_parent(report, kCanGoOn, end.lost_on);
  if (!end.can_go_on && !end.ran_on.empty()) tell_parent(report, kHasEnded, end.ran_on);
  return end_like(end.wait_status);
}

/// `become` gives the exit status.
Result<CommandProcess> fork_command(const Launch& launch,
                                    const std::function<int(const OwnedFd& report)>& become) {
  std::array<int, 2> ends{};
  // O_DIRECT keeps the reports apart (pipe(2)).
  if (::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK | O_DIRECT) < 0) return errno_error("pipe");
  CommandProcess process{0, OwnedFd(ends[0])};
  const OwnedFd to_parent(ends[1]);
  process.pid = ::fork();
  if (process.pid < 0) return errno_error("fork");
  if (process.pid == 0) {
    process.report.reset();
    ::setpgid(0, 0);
    // One that waits in the queue is not to start when nobody is left to log it.
    ::prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
    ::sigprocmask(SIG_SETMASK, &launch.blocked, nullptr);
    ::_exit(become(to_parent));
  }
  ::setpgid(process.pid, process.pid);  // here as well: it may be signalled before it has run
  return process;
}

}  // namespace

Result<CommandProcess> start_command(const Launch& launch, const std::string& command,
                                     const Collected& output) {
  return fork_command(launch, [&](const OwnedFd& report) {
    return become_command(launch, launch.job, command, output, report);
  });
}

Result<CommandProcess> start_kept_command(const Launch& launch, const std::string& command,
                                          const Collected& output, const std::string& directory,
                                          bool goes_on) {
  return fork_command(launch, [&](const OwnedFd& report) {
    close_all_but({report.get(), output.out.get(), output.err.get()});
    JobRequest job = launch.job;
    job.checkpoint_dir = directory;
    return keep_command(launch, std::move(job), command, output, report, goes_on);
  });
}

JobEnd read_last_report(const OwnedFd& report, int wait_status) {
  std::array<char, PIPE_BUF> text{};
  const ssize_t got = ::read(report.get(), text.data(), text.size());
  if (got > 0 && text[0] == kHasEnded)
    return {.wait_status = wait_status, .ran_on = {text.data() + 1, text.data() + got}};
  if (got <= 0 || text[0] != kCanGoOn) return {wait_status};
  return {wait_status, {text.data() + 1, text.data() + got}, /*can_go_on=*/true};
}

StartReport read_report(const OwnedFd& report) {
  std::array<char, PIPE_BUF> text{};
  const ssize_t got = ::read(report.get(), text.data(), text.size());
  if (got <= 0) return {};
  return {text[0] == kHasStarted, {text.data() + 1, text.data() + got}};
}

bool starts_one_program(const std::string& command) {
  if (command.find_first_of(";|(){}`") != std::string::npos) return false;
  for (std::size_t at = 0; (at = command.find('&', at)) != std::string::npos; ++at)
    if (at == 0 || command[at - 1] != '>') return false;  // 2>&1 is a redirection
  const std::size_t start = command.find_first_not_of(" \t");
  if (start == std::string::npos) return false;
  const std::string name = command.substr(start, command.find_first_of(" \t\r", start) - start);
  return !find_program(name).empty();  // the shell's own words, such as cd and if, are none
}

}  // namespace drover::mosrun
