#include "migrate/tasks/sandbox/launcher.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <grp.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>

#include "common/kernel_file.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/guest/sandbox/sandbox_init.h"
#include "migrate/tasks/sandbox/task_init.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {
namespace {

/// Of Linux 6.9 (include/uapi/linux/fuse.h).
struct BackingMap {
  std::int32_t fd;
  std::uint32_t flags;
  std::uint64_t padding;
};
constexpr unsigned kOpenBacking = _IOW(229, 1, BackingMap);

Status bind_device(const std::string& path) {
  const std::string inside = "." + path;
  if (::mknod(inside.c_str(), S_IFREG, 0) < 0 ||
      ::mount(path.c_str(), inside.c_str(), nullptr, MS_BIND, nullptr) < 0)
    return errno_error(path);
  return {};
}

template <class T>
Result<T> receive_record(LocalSocket& socket) {
  DROVER_TRY(const auto packet, socket.receive(kForever, 0));
  if (!packet || packet->data.size() != sizeof(T)) return unreachable("end of requests");
  return unpacked<T>(to_field(packet->data));
}

std::string trading_map(std::uint32_t one, std::uint32_t other) {
  const std::uint64_t low = std::min(one, other), high = std::max(one, other);
  std::string map;
  const auto add = [&](std::uint64_t inside, std::uint64_t outside, std::uint64_t end) {
    if (end > inside) map += fmt::format("{} {} {}\n", inside, outside, end - inside);
  };
  add(0, 0, low);
  add(low, high, low + 1);
  add(low + 1, low + 1, high);
  if (low != high) add(high, low, high + 1);
  add(high + 1, high + 1, UINT32_MAX);
  return map;
}

Result<OwnedFd> make_user_namespace(const TaskIds& ids) {
  Pidfd member;
  DROVER_TRY(const pid_t pid, sandbox_init::clone_process(CLONE_NEWUSER, SIGCHLD, member, {}));
  if (pid == 0) ::_exit(::pause());
  const std::string proc = fmt::format("/proc/{}/", pid);
  OwnedFd name_space(::open((proc + "ns/user").c_str(), O_RDONLY | O_CLOEXEC));
  Status made = name_space ? Status{} : errno_error("user namespace");
  const auto map = [&](std::uint32_t id) {
    return ids.is_single() ? fmt::format("{} {} 1", id, ids.outer) : trading_map(id, ids.outer);
  };
  if (made) made = write_kernel_file(proc + "uid_map", map(ids.uid));
  if (made) made = write_kernel_file(proc + "gid_map", map(ids.gid));
  member.signal(SIGKILL);
  if (!made) return made.error();
  return name_space;
}

Status take_surroundings(TaskSurroundings surroundings, TaskUser& user) {
  const TaskIds& ids = user.ids;
  if (surroundings.group_count > surroundings.groups.size()) return refusal("too many groups");
  user.groups.assign_range(std::span(surroundings.groups).first(surroundings.group_count));
  for (gid_t& group : surroundings.groups) group = ids.node_gid(group);
  if (!ids.is_single() && ::setgroups(surroundings.group_count, surroundings.groups.data()) < 0)
    return errno_error("setgroups");
  if (::unshare(CLONE_NEWTIME) < 0) return errno_error("time namespace");
  return write_kernel_file("/proc/self/timens_offsets", surroundings.clocks.lines());
}

// The kernel opens a backing file anew with the flags of the FUSE file, and checks no permission.
void register_backing(const OwnedFd& device, const OwnedFd& content, OwnedFd reply) {
  const int seals = ::fcntl(content.get(), F_GET_SEALS);
  const BackingMap map{content.get(), 0, 0};
  const int id =
      seals > 0 && (seals & F_SEAL_WRITE) ? ::ioctl(device.get(), kOpenBacking, &map) : 0;
  static_cast<void>(LocalSocket(std::move(reply)).send(as_bytes(packed(id)), {}, kNoWait));
}

/// As far as it may: a task gets home's limit.
void raise_open_files() {
  const rlim_t most = read_kernel_number("/proc/sys/fs/nr_open").value_or(0);
  rlimit limit{most, most};
  if (most > 0 && ::setrlimit(RLIMIT_NOFILE, &limit) == 0) return;
  allow_many_descriptors();
}

/// If SIGCHLD were ignored, the CPU time of ended tasks would be added to nobody's (times(2)).
void reap_children(int) {
  const int error = errno;
  while (::waitpid(-1, nullptr, WNOHANG) > 0) {
  }
  errno = error;
}

/// Many sites allow their users no network namespace. A task's filter keeps it off the network.
bool leave_namespaces() {
  constexpr int kNeeded = CLONE_NEWNS | CLONE_NEWIPC | CLONE_NEWCGROUP;
  return ::unshare(kNeeded | CLONE_NEWNET) == 0 ||
         (errno == ENOSPC && has_one_id() && ::unshare(kNeeded) == 0);
}

}  // namespace

Status enter_host_root(const std::string& root) {
  constexpr unsigned long kInert = MS_NOSUID | MS_NOEXEC;
  raise_open_files();
  ::umask(0);
  if (!leave_namespaces() || ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) < 0 ||
      ::mount("task-root", root.c_str(), "tmpfs", kInert, "mode=0555,size=4k") < 0 ||
      ::chdir(root.c_str()) < 0)
    return errno_error("create namespaces");
  for (const char* name : {"dev", "dev/pts", "proc", "view"})
    if (::mkdir(name, 0555) < 0) return errno_error(name);
  DROVER_CHECK(bind_device("/dev/fuse"));
  for (const HarmlessDevice& device : kHarmlessDevices) DROVER_CHECK(bind_device(device.path));
  if (::mount("devpts", "dev/pts", "devpts", kInert, "ptmxmode=0666,mode=0666,max=1024") < 0 ||
      (has_one_id() ? ::mount("/proc", "proc", nullptr, MS_BIND | MS_REC, nullptr)
                    : ::mount("proc", "proc", "proc", kInert, nullptr)) < 0 ||
      ::syscall(SYS_pivot_root, ".", ".") < 0 || ::umount2(".", MNT_DETACH) < 0 || ::chdir("/") < 0)
    return errno_error("change the root directory");
  return {};
}

Status run_launcher(LocalSocket server) {
  ::signal(SIGCHLD, reap_children);
  DROVER_TRY(const auto ids, receive_record<TaskIds>(server));
  DROVER_TRY(const OwnedFd users, make_user_namespace(ids));
  DROVER_TRY(const auto surroundings, receive_record<TaskSurroundings>(server));
  TaskUser user{ids, {}};
  DROVER_CHECK(take_surroundings(surroundings, user));
  for (;;) {
    DROVER_TRY(auto request, server.receive(kForever, 3));
    if (!request) return {};
    std::vector<OwnedFd>& fds = request->fds;
    if (fds.size() == 3) register_backing(fds[0], fds[1], std::move(fds[2]));
    if (fds.size() != 1) continue;
    Pidfd init;
    const auto pid = sandbox_init::clone_process(CLONE_NEWNS | CLONE_NEWPID, SIGCHLD, init, {});
    if (!pid || *pid != 0) continue;  // a failure shows as the end of the socket
    server.release();
    run_task_init(LocalSocket(std::move(fds[0])), user, users,
                  unpacked<TaskPids>(to_field(request->data)));
  }
}

Status Launcher::set_ids(const TaskIds& ids) {
  DROVER_CHECK(socket_.send(as_bytes(packed(ids))));
  const uid_t own = ids.outer + 1;
  if (!ids.is_single() && (::setgroups(0, nullptr) < 0 || ::setresgid(own, own, own) < 0 ||
                           ::setresuid(own, own, own) < 0))
    return errno_error("give up root");
  DROVER_CHECK(confine_self());
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  return {};
}

Status Launcher::set_surroundings(const TaskSurroundings& surroundings) {
  return socket_.send(as_bytes(packed(surroundings)));
}

Result<LocalSocket> Launcher::launch(const TaskPids& pids) {
  DROVER_TRY(auto ends, LocalSocket::pair());
  DROVER_CHECK(socket_.send(as_bytes(packed(pids)), std::array{ends.second.fd()}));
  return std::move(ends.first);
}

std::uint32_t Launcher::pass_through(const OwnedFd& device, const OwnedFd& content) {
  auto ends = LocalSocket::pair();
  if (!ends) return 0;
  if (!socket_.send(as_bytes("b"), std::array{device.get(), content.get(), ends->second.fd()}))
    return 0;
  ends->second.release();
  const auto id = receive_record<int>(ends->first);
  return id ? std::max(*id, 0) : 0;
}

}  // namespace drover::tasks
