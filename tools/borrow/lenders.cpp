#include "tools/borrow/lenders.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>

#include <array>

#include "common/inherited_signals.h"
#include "common/personal_files.h"
#include "common/process/time/short_slice.h"
#include "common/text.h"
#include "tools/shell_text.h"

namespace drover::borrow {

Result<std::vector<Lender>> ssh_lenders(const std::vector<std::string>& words) {
  std::vector<Lender> lenders;
  for (const std::string& word : words) {
    for (const std::string& host : split_words(word, ", \t\r\n")) {
      DROVER_CHECK(check_ssh_destination(host));
      if (!std::ranges::contains(lenders, host, &Lender::label)) lenders.push_back({host});
      if (lenders.size() > kMostHosts)
        return invalid_input(fmt::format("more than {} hosts", kMostHosts));
    }
  }
  if (lenders.empty()) return invalid_input("no host is named");
  return lenders;
}

Result<Lender> command_lender(const std::string& command) {
  const std::vector<std::string> words = split_words(command);
  if (words.empty()) return invalid_input("--via: empty command");
  return Lender{words.front(), {"sh", "-c", std::string(trimmed(command, " \t\r\n")) + " sh"}};
}

// The step has all that the job was granted on its nodes, and shares that with the job's other
// steps. A count of CPUs per task would restrict it. The loss of one node does not end it
// (srun(1)).
std::optional<Lender> allocation_lender() {
  const std::string own = variable("SLURMD_NODENAME");
  const long nodes =
      parse_number<long>(variable("SLURM_JOB_NUM_NODES")).value_or(0) - (own.empty() ? 0 : 1);
  if (nodes < 1 || parse_number(variable("SLURM_STEP_NUM_TASKS")).value_or(1) > 1)
    return std::nullopt;
  std::vector<std::string> command = split_words(fmt::format(
      "env -u SLURM_CPUS_PER_TASK -u SRUN_CPUS_PER_TASK -u SLURM_TRES_PER_TASK "
      "srun --job-name=drover --overlap --whole --nodes={0} --ntasks={0} --ntasks-per-node=1 "
      "--cpu-bind=none --mpi=none --no-kill --kill-on-bad-exit=0 --wait=0 "
      "--chdir=/ --quiet",
      nodes));
  if (!own.empty()) command.push_back("--exclude=" + own);
  command.emplace_back("sh");
  return Lender{"srun", std::move(command)};
}

// One that shares the terminal is not to be ended or stopped by keys that are meant for a job. ssh
// leaves an ignored signal ignored.
Result<StartedLogin> start_login(const Lender& lender, bool may_ask) {
  const std::vector<std::string> words =
      lender.is_ssh() ? ssh_command(lender.label, "exec sh", may_ask) : lender.command;
  std::array<int, 2> stream{-1, -1}, errors{-1, -1};
  const bool has_streams =
      ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, stream.data()) == 0 &&
      ::pipe2(errors.data(), O_CLOEXEC) == 0;
  const OwnedFd its_stream(stream[1]), its_errors(errors[1]);
  StartedLogin login{has_streams ? ::fork() : -1, OwnedFd(stream[0]), OwnedFd(errors[0])};
  if (login.pid < 0) return errno_error(words.front());
  if (login.pid > 0) return login;
  reset_inherited_signals(signal_set({}));
  if (!may_ask) ::setsid();
  if (lender.is_ssh()) ask_for_short_slice();
  for (const int signal : {SIGINT, SIGQUIT, SIGTSTP, SIGHUP})
    if (may_ask) ::signal(signal, SIG_IGN);
  ::dup2(its_stream.get(), STDIN_FILENO);
  ::dup2(its_stream.get(), STDOUT_FILENO);
  ::dup2(its_errors.get(), STDERR_FILENO);
  ::close_range(STDERR_FILENO + 1, ~0U, 0);
  ::execvp(words.front().c_str(), exec_pointers(words).data());
  std::fprintf(stderr, "%s\n", errno_error(words.front()).message().c_str());
  ::_exit(1);
}

}  // namespace drover::borrow
