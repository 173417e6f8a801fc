#include "tools/mosctl/deploy/coprocess.h"

#include <poll.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <array>
#include <csignal>
#include <thread>

#include "common/net/tls_socket.h"
#include "common/text.h"

namespace drover::mosctl {
namespace {

constexpr timeval kUnreadFor{.tv_sec = 300, .tv_usec = 0};
constexpr std::chrono::seconds kExitWithin{5};
constexpr std::chrono::milliseconds kLookForExitEvery{10};

}  // namespace

Result<std::unique_ptr<Coprocess>> Coprocess::start(const std::vector<std::string>& words,
                                                    Terminal terminal) {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) < 0)
    return errno_error("socketpair");
  OwnedFd ours(ends[0]);
  const OwnedFd theirs(ends[1]);
  ::setsockopt(ours.get(), SOL_SOCKET, SO_SNDTIMEO, &kUnreadFor, sizeof kUnreadFor);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    ::posix_spawn_file_actions_adddup2(&actions, theirs.get(), stream);
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  if (terminal == Terminal::kNone) ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID);
  pid_t pid = 0;
  const int code = ::posix_spawnp(&pid, words[0].c_str(), &actions, &attributes,
                                  exec_pointers(words).data(), environ);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);
  if (code != 0) return Error{code, "cannot run " + words[0]};
  return std::unique_ptr<Coprocess>(new Coprocess(pid, std::move(ours)));
}

Status Coprocess::send(std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t sent = ::send(streams_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (sent >= 0)
      bytes.remove_prefix(sent);
    else if (errno == EPIPE || errno == ECONNRESET)
      break;  // its output says why
    else if (errno != EINTR)
      return unreachable("it does not respond");
  }
  return {};
}

Result<std::string> Coprocess::receive(std::chrono::steady_clock::time_point deadline) {
  pollfd readable{streams_.get(), POLLIN, 0};
  if (::poll(&readable, 1, static_cast<int>(time_left(deadline).count())) <= 0)
    return unreachable("it does not respond");
  std::string bytes(1 << 16, '\0');
  bytes.resize(std::max<ssize_t>(::recv(streams_.get(), bytes.data(), bytes.size(), 0), 0));
  return bytes;
}

bool Coprocess::finish() {
  const pid_t pid = std::exchange(pid_, 0);
  if (pid == 0) return false;
  ::shutdown(streams_.get(), SHUT_WR);
  const auto deadline = std::chrono::steady_clock::now() + kExitWithin;
  int status = -1;
  while (::waitpid(pid, &status, WNOHANG) == 0) {
    // One that has become root is left to itself.
    if (std::chrono::steady_clock::now() > deadline && ::kill(pid, SIGKILL) < 0) break;
    std::this_thread::sleep_for(kLookForExitEvery);
  }
  return status == 0;
}

}  // namespace drover::mosctl
