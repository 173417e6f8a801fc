#include "tools/mosctl/own_job.h"

#include <fcntl.h>
#include <grp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <csignal>

#include "common/text.h"
#include "migrate/migrated/programs/spawn.h"

namespace drover::mosctl {
namespace {

bool become_nobody() {
  constexpr uid_t kNobody = 65534;
  return ::setgroups(0, nullptr) == 0 && ::setgid(kNobody) == 0 && ::setuid(kNobody) == 0;
}

}  // namespace

OwnJob::~OwnJob() {
  if (pid_ <= 0) return;
  ::kill(pid_, SIGKILL);
  ::kill(-pid_, SIGKILL);
}

Status OwnJob::start(const Options& options, std::vector<std::string> words) {
  DROVER_TRY(const std::string directory, own_program_directory());
  // Opened now: the directory may be closed to that user.
  const OwnedFd mosrun(::open((directory + "/mosrun").c_str(), O_PATH | O_CLOEXEC));
  if (!mosrun) return errno_error(directory + "/mosrun");
  words.insert(words.begin(), {"mosrun", "--run-dir", options.text("run-dir")});
  const std::vector<std::string> variables = {"PATH=/usr/bin:/bin"};
  const std::vector<char*> arguments = exec_pointers(words), environment = exec_pointers(variables);
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) < 0)
    return errno_error("socketpair");
  streams_.reset(ends[0]);
  const OwnedFd theirs(ends[1]);
  const timeval patience{30, 0};
  ::setsockopt(streams_.get(), SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
  pid_ = ::fork();
  if (pid_ < 0) return errno_error("fork");
  if (pid_ == 0) {
    for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
      ::dup2(theirs.get(), stream);
    // It keeps neither root's terminal nor its files.
    if (::setsid() > 0 && ::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC) == 0 &&
        ::chdir("/") == 0 && (::geteuid() != 0 || become_nobody()))
      ::fexecve(mosrun.get(), arguments.data(), environment.data());
    ::_exit(127);
  }
  return {};
}

}  // namespace drover::mosctl
