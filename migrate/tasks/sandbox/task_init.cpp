#include "migrate/tasks/sandbox/task_init.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>

#include <csignal>

#include "common/kernel_file.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/guest/sandbox/sandbox_init.h"
#include "migrate/tasks/sandbox/first_process.h"
#include "migrate/tasks/sandbox/task_tracer.h"

namespace drover::tasks {
namespace {

/// Gives the pid after which those of the first process's descendants begin.
Result<pid_t> choose_pids(const TaskPids& pids) {
  const std::uint64_t most = read_kernel_number("/proc/sys/kernel/pid_max").value_or(0);
  if (most == 0) return errno_error("pid_max");
  const auto last = static_cast<pid_t>(std::max<std::uint64_t>(pids.first_child % most, 1));
  DROVER_CHECK(write_kernel_file("/proc/sys/kernel/ns_last_pid", std::to_string(last)));
  return last;
}

// Without default_permissions: the server knows what home allows, ACLs included.
Status mount_view(LocalSocket& server) {
  const OwnedFd device(::open("/dev/fuse", O_RDWR | O_NONBLOCK | O_CLOEXEC));
  const std::string options =
      fmt::format("fd={},rootmode=40000,user_id=0,group_id=0,allow_other", device.get());
  if (!device ||
      ::mount("drover", "/view", "fuse", MS_NOSUID | MS_NODEV | MS_NOATIME, options.c_str()) < 0)
    return errno_error("mount a FUSE file system");
  wire::FromInit message;
  message.set_mounted(true);
  return server.send(encode_message(message), std::array{device.get()});
}

// The server chooses where paths in the view lead, so none is followed before the chroot.
Status enter_view() {
  std::vector<OwnedFd> devices;
  for (const HarmlessDevice& device : kHarmlessDevices)
    devices.emplace_back(::open_tree(AT_FDCWD, device.path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC));
  if (::chdir("/view") < 0 || ::chroot(".") < 0) return errno_error("chroot");
  for (std::size_t i = 0; i < devices.size(); ++i) {
    const char* const path = kHarmlessDevices[i].path;
    if (::move_mount(devices[i].get(), "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) < 0)
      return errno_error(path);
  }
  if (::mount("proc", kOwnProc, "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, "subset=pid") < 0)
    return errno_error("mount proc");
  return {};
}

Status become_job_user(const TaskIds& ids, const OwnedFd& users) {
  if (::setns(users.get(), CLONE_NEWUSER) < 0 || ::setresgid(ids.gid, ids.gid, ids.gid) < 0 ||
      ::setresuid(ids.uid, ids.uid, ids.uid) < 0)
    return errno_error("become the job's user");
  return confine_self();
}

/// Puts those that have a path among those that the server has `passed`.
Status open_streams(const wire::Start& start, std::vector<OwnedFd>& passed) {
  for (int i = 0; i < start.streams_size(); ++i) {
    const wire::Stream& stream = start.streams(i);
    if (std::ssize(passed) < i + (stream.path().empty() ? 1 : 0))
      return malformed("missing descriptor");
    if (stream.path().empty()) continue;
    OwnedFd file(::open(stream.path().c_str(), stream.flags() | O_CLOEXEC));
    if (!file || (stream.offset() != 0 && ::lseek(file.get(), stream.offset(), SEEK_SET) < 0))
      return errno_error(stream.path());
    passed.insert(passed.begin() + i, std::move(file));
  }
  return {};
}

Result<wire::Outcome> run_task(LocalSocket& server, const TaskUser& user, const OwnedFd& users,
                               const TaskPids& pids) {
  const TaskIds& ids = user.ids;
  sandbox_init::reset_signals();
  ::setsid();
  if (ids.is_single()) give_session_own_niceness();
  DROVER_TRY(const pid_t last_pid, choose_pids(pids));
  DROVER_CHECK(mount_view(server));
  DROVER_CHECK(enter_view());
  DROVER_TRY(auto relay, LocalSocket::pair());
  // Before the fork, by which it is inherited. The packet carries the terminal, or nothing.
  DROVER_TRY(const auto terminal, server.receive(kForever, 1));
  if (!terminal) return unreachable("it has been abandoned");
  if (!terminal->fds.empty() && ::ioctl(terminal->fds[0].get(), TIOCSCTTY, 0) < 0)
    return errno_error("set the controlling terminal");

  Pidfd first;
  DROVER_TRY(const pid_t pid,
             sandbox_init::clone_process(0, SIGCHLD, first, std::array{pids.first}));
  if (pid == 0)
    ::_exit(become_job_user(ids, users) ? become_first_process(relay.second, ids) : EPERM);
  DROVER_CHECK(TaskTracer::seize(pid));
  DROVER_CHECK(become_job_user(ids, users));

  std::vector<OwnedFd> streams;
  const auto order = receive_local<wire::ToInit>(server, &streams);
  if (!order) return unreachable("it has been abandoned");
  if (const Status opened = open_streams(order->start(), streams); !opened)
    return discarded(wire::STREAM, opened.error().message());
  std::vector<int> fds;
  for (const OwnedFd& stream : streams) fds.push_back(stream.get());
  DROVER_CHECK(relay.first.send(encode_message(order->start()), fds));

  wire::Outcome outcome = TaskTracer(server, *order, user, last_pid).run();
  for (const int fd : fds) outcome.add_positions(std::max<off_t>(::lseek(fd, 0, SEEK_CUR), 0));
  return outcome;
}

}  // namespace

void run_task_init(LocalSocket server, const TaskUser& user, const OwnedFd& users,
                   const TaskPids& pids) {
  const auto outcome = run_task(server, user, users, pids);
  wire::FromInit message;
  *message.mutable_outcome() =
      outcome ? *outcome : discarded(wire::NODE, outcome.error().message());
  send_local(server, message);
  // Its exit would hang up the terminal, whose state the server has yet to read.
  while (receive_local<wire::ToInit>(server)) {
  }
  ::_exit(0);
}

}  // namespace drover::tasks
