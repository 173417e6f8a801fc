#include "migrate/migrated/programs/programs.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>

#include "common/text.h"
#include "migrate/process_status.h"

namespace drover {
namespace {

Result<std::uint64_t> socket_cookie(int fd) {
  std::uint64_t cookie = 0;
  socklen_t size = sizeof cookie;
  if (::getsockopt(fd, SOL_SOCKET, SO_COOKIE, &cookie, &size) < 0) return errno_error("SO_COOKIE");
  return cookie;
}

Result<ProgramIdentity> identify(pid_t pid, int socket) {
  ProgramIdentity identity;
  identity.pid = pid;
  DROVER_TRY(const ProcessStatus process, read_process(pid));
  identity.start_ticks = process.start_ticks;
  struct stat status {};
  if (::fstat(socket, &status) < 0) return errno_error("socket");
  identity.socket_inode = status.st_ino;
  DROVER_TRY(identity.socket_cookie, socket_cookie(socket));
  return identity;
}

/// The descriptor by which the process has that socket, if it has.
std::optional<int> descriptor_of(pid_t pid, std::uint64_t socket_inode) {
  const std::string wanted = fmt::format("socket:[{}]", socket_inode);
  std::error_code error;
  for (const auto& entry :
       std::filesystem::directory_iterator(fmt::format("/proc/{}/fd", pid), error)) {
    if (std::filesystem::read_symlink(entry.path(), error) == wanted)
      return parse_number<int>(entry.path().filename().native());
  }
  return std::nullopt;
}

}  // namespace

Result<Program> Program::started(Spawned spawned) {
  const auto make = [&]() -> Result<Program> {
    DROVER_TRY(Pidfd pidfd, Pidfd::open(spawned.pid));
    DROVER_TRY(const ProgramIdentity identity, identify(spawned.pid, spawned.socket.fd()));
    return Program(identity, std::move(pidfd));
  };
  auto program = make();
  if (program)
    program->socket_ = std::move(spawned.socket);
  else
    ::kill(spawned.pid, SIGKILL);
  return program;
}

Result<Program> Program::find(const ProgramIdentity& identity) {
  DROVER_TRY(Pidfd pidfd, Pidfd::open(identity.pid, identity.start_ticks));
  return Program(identity, std::move(pidfd));
}

Status Program::reclaim_socket() {
  const auto number = descriptor_of(identity_.pid, identity_.socket_inode);
  if (!number) return Error{ENOENT, "its socket to migrated"};
  OwnedFd socket = pidfd_.duplicate(*number);
  if (!socket) return errno_error("its socket to migrated");
  // It may have put something else in that place.
  const auto cookie = socket_cookie(socket.get());
  if (!cookie || *cookie != identity_.socket_cookie) return Error{ENOENT, "its socket to migrated"};
  socket_.emplace(std::move(socket));
  return {};
}

void Program::signal(int number) const { pidfd_.signal(number); }

}  // namespace drover
