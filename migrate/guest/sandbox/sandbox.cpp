#include "migrate/guest/sandbox/sandbox.h"

#include <fmt/format.h>
#include <linux/sched.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstring>

#include "common/kernel_file.h"
#include "common/local/socket.h"
#include "migrate/guest/sandbox/sandbox_init.h"

namespace drover {

namespace {

using sandbox_init::Reply;
using sandbox_init::Request;

constexpr std::uint64_t kNamespaces = CLONE_NEWUSER | CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWNET |
                                      CLONE_NEWIPC | CLONE_NEWUTS | CLONE_NEWCGROUP;
/// How long init may take over one request. It waits for nobody, so more than this is a fault.
constexpr timeval kInitPatience{10, 0};

Status check_spec(const SandboxSpec& spec) {
  constexpr std::uint32_t kNoId = UINT32_MAX;  // (uid_t)-1 means "unchanged"
  if (spec.job_uid == kNoId || spec.job_gid == kNoId)
    return malformed("sandbox: invalid uid or gid of the job");
  if ((spec.outer_uid == kOnlyId && !has_one_id()) || spec.outer_uid >= kNoId - 1) {
    return invalid_input("sandbox: uid " + std::to_string(spec.outer_uid) +
                         " cannot be used as a guest uid");
  }
  if (geteuid() != spec.outer_uid || getegid() != spec.outer_uid) {
    return unexpected_state("sandbox: the guest supervisor runs as uid " +
                            std::to_string(geteuid()) + ", gid " + std::to_string(getegid()) +
                            " instead of " + std::to_string(spec.outer_uid));
  }
  return {};
}

/// One page of our own data and, if `fd` is one, a descriptor.
Status send_with_fd(const OwnedFd& socket, const void* data, std::size_t size, int fd) {
  return send_packet(socket.get(), {static_cast<const std::byte*>(data), size},
                     std::span(&fd, fd >= 0 ? 1 : 0));
}

/// Init's answer; the process is empty when the answer carries none.
Result<Sandbox::Process> receive_reply(const OwnedFd& control) {
  Reply reply;
  iovec part{&reply, sizeof reply};
  alignas(cmsghdr) char space[CMSG_SPACE(3 * sizeof(int)) + CMSG_SPACE(sizeof(ucred))];
  msghdr message{};
  message.msg_iov = &part;
  message.msg_iovlen = 1;
  message.msg_control = space;
  message.msg_controllen = sizeof space;
  ssize_t n;
  do {
    n = recvmsg(control.get(), &message, MSG_CMSG_CLOEXEC);
  } while (n < 0 && errno == EINTR);
  if (n < 0) return errno == EAGAIN ? unreachable("init is not responding") : errno_error("init");
  Sandbox::Process process;
  for (cmsghdr* c = CMSG_FIRSTHDR(&message); c; c = CMSG_NXTHDR(&message, c)) {
    if (c->cmsg_level != SOL_SOCKET) continue;
    if (c->cmsg_type == SCM_CREDENTIALS) {
      ucred credentials;
      std::memcpy(&credentials, CMSG_DATA(c), sizeof credentials);
      process.pid = credentials.pid;
    } else if (c->cmsg_type == SCM_RIGHTS && c->cmsg_len == CMSG_LEN(3 * sizeof(int))) {
      int fds[3];
      std::memcpy(fds, CMSG_DATA(c), sizeof fds);
      process.pidfd.reset(fds[0]);
      process.pagemap.reset(fds[1]);
      process.mem.reset(fds[2]);
    }
  }
  if (n != sizeof reply) return process_gone("init has exited");
  reply.what[sizeof reply.what - 1] = '\0';
  if (reply.error != 0) return Error{reply.error, reply.what};
  return process;
}

/// Two lines: the job's id is ours outside, init's is the next one.
Status write_map(pid_t init, const char* name, std::uint32_t job_id, std::uint32_t outer_id) {
  std::string map = fmt::format("{} {} 1\n", job_id, outer_id);
  if (outer_id != kOnlyId)
    map += fmt::format("{} {} 1\n", sandbox_init::id_beside(job_id), outer_id + 1);
  return write_kernel_file(fmt::format("/proc/{}/{}", init, name), map);
}

/// Padding is sent too, and nothing of the guest's stack is to be in it.
void describe_for_init(const SandboxSpec& spec, sandbox_init::SetUp& message) {
  std::memset(static_cast<void*>(&message), 0, sizeof message);
  message.job_uid = spec.job_uid;
  message.job_gid = spec.job_gid;
  message.has_one_id = spec.outer_uid == kOnlyId;
  message.map_base = spec.map_base;
  message.monotonic_offset_ns = spec.monotonic_offset_ns;
  message.boottime_offset_ns = spec.boottime_offset_ns;
  auto &host = message.host_name, &domain = message.domain_name;
  host.size = spec.host_name.copy(host.text, sizeof host.text);
  domain.size = spec.domain_name.copy(domain.text, sizeof domain.text);
}

/// Starts init; it waits for its id maps. `ours` is closed in it, as everything is.
Result<pid_t> start_init(OwnedFd theirs, Pidfd& pidfd) {
  // The files of init in proc, which hold the maps, belong to us only if it is dumpable.
  const int dumpable = prctl(PR_GET_DUMPABLE);
  prctl(PR_SET_DUMPABLE, 1);
  // A signal must not find its handler in the copy; init unblocks them when all are default.
  sigset_t all, before;
  sigfillset(&all);
  sigprocmask(SIG_BLOCK, &all, &before);
  auto init = sandbox_init::clone_process(kNamespaces, SIGCHLD, pidfd, {});
  // Many sites set user.max_net_namespaces to 0. A body's filter lets it make no socket anyway.
  if (!init && init.error().code == ENOSPC && has_one_id())
    init = sandbox_init::clone_process(kNamespaces & ~CLONE_NEWNET, SIGCHLD, pidfd, {});
  if (init && *init == 0) sandbox_init::run(std::move(theirs));
  sigprocmask(SIG_SETMASK, &before, nullptr);
  prctl(PR_SET_DUMPABLE, dumpable);
  return init;
}

}  // namespace

Result<Sandbox> Sandbox::start() {
  DROVER_TRY(auto sockets, LocalSocket::pair());
  const int on = 1;
  setsockopt(sockets.first.fd(), SOL_SOCKET, SO_PASSCRED, &on, sizeof on);
  setsockopt(sockets.first.fd(), SOL_SOCKET, SO_RCVTIMEO, &kInitPatience, sizeof kInitPatience);

  Pidfd pidfd;
  const auto init = start_init(sockets.second.release(), pidfd);
  if (!init) return init.error().within("sandbox");
  return Sandbox(*init, std::move(pidfd), sockets.first.release());
}

Status Sandbox::set_up(const SandboxSpec& spec) {
  DROVER_CHECK(check_spec(spec));
  const Status status = [&]() -> Status {
    DROVER_CHECK(write_map(init_, "uid_map", spec.job_uid, spec.outer_uid));
    DROVER_CHECK(write_map(init_, "gid_map", spec.job_gid, spec.outer_uid));
    sandbox_init::SetUp message;
    describe_for_init(spec, message);
    DROVER_CHECK(send_with_fd(control_, &message, sizeof message, -1));
    DROVER_CHECK(receive_reply(control_));
    return {};
  }();
  return status ? status : status.error().within("sandbox");
}

Result<Sandbox::Process> Sandbox::ask(std::int32_t kind, pid_t pid_inside, int passed_fd) {
  const Request request{kind, pid_inside};
  DROVER_CHECK(send_with_fd(control_, &request, sizeof request, passed_fd));
  DROVER_TRY(Process process, receive_reply(control_));
  process.pid_inside = pid_inside;
  if (!process.mem || process.pid <= 0)
    return malformed("missing descriptors in the reply from init");
  return process;
}

Result<Sandbox::Blank> Sandbox::make_blank(pid_t pid_inside) {
  const std::string doing = "sandbox: create process " + std::to_string(pid_inside);
  auto sockets = LocalSocket::pair();
  if (!sockets) return sockets.error().within(doing);
  auto process = ask(sandbox_init::kMakeBlank, pid_inside, sockets->second.fd());
  if (!process) return process.error().within(doing);
  return Blank{*std::move(process), sockets->first.release()};
}

Result<Sandbox::Process> Sandbox::open_process(pid_t pid_inside) {
  auto process = ask(sandbox_init::kOpenProcess, pid_inside, -1);
  if (!process)
    return process.error().within("sandbox: open process " + std::to_string(pid_inside));
  return process;
}

Status Sandbox::Blank::pass(const OwnedFd& fd) const {
  const char byte = 0;
  auto status = send_with_fd(socket, &byte, sizeof byte, fd.get());
  if (!status) return status.error().within("pass a descriptor to the remote process");
  return {};
}

void Sandbox::destroy() {
  if (init_ == 0) return;
  const pid_t init = std::exchange(init_, 0);
  control_.reset();
  init_pidfd_.signal(SIGKILL);
  // Init ends only when every process in it is reaped, and those that we trace are ours to reap,
  // threads included: waiting for init alone would wait forever. An init that failed early is
  // not in its own group yet, but has no children either.
  while (true) {
    int status = 0;
    const bool grouped = getpgid(init) == init;
    const pid_t reaped = waitpid(grouped ? -init : init, &status, __WALL);
    if (reaped < 0 && errno == EINTR) continue;
    if (reaped < 0 || (reaped == init && !WIFSTOPPED(status))) break;
    // A stop on the way out (PTRACE_EVENT_EXIT) must not hold it.
    if (WIFSTOPPED(status)) ptrace(PTRACE_CONT, reaped, nullptr, nullptr);
  }
  init_pidfd_.reset();
}

Sandbox::Sandbox(Sandbox&& other) noexcept
    : init_(std::exchange(other.init_, 0)),
      init_pidfd_(std::move(other.init_pidfd_)),
      control_(std::move(other.control_)) {}

Sandbox& Sandbox::operator=(Sandbox&& other) noexcept {
  if (this != &other) {
    destroy();
    init_ = std::exchange(other.init_, 0);
    init_pidfd_ = std::move(other.init_pidfd_);
    control_ = std::move(other.control_);
  }
  return *this;
}

}  // namespace drover
