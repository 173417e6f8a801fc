#include "migrate/checkpoint/criu/map_files_proxy.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/filter.h>
#include <linux/magic.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cstddef>

#include "common/process/memory/foreign_memory.h"

namespace drover::checkpoint {
namespace {

/// "START-END" in hexadecimal, which no other entry of /proc is called; or empty.
std::string mapping_name(const seccomp_notif& call) {
  std::array<char, 40> text{};
  const ForeignMemory memory(static_cast<pid_t>(call.pid), OwnedFd());
  memory.read_as_process(ForeignAddress(call.data.args[1]),
                         std::as_writable_bytes(std::span(text).first(text.size() - 1)));
  const std::string name = text.data();
  const bool fits = name.find('-') != std::string::npos &&
                    name.find_first_not_of("0123456789abcdef-") == std::string::npos;
  return fits ? name : "";
}

/// None if the call is for something else, or fails: the kernel then answers it.
OwnedFd open_for(const seccomp_notif& call) {
  const std::string name = mapping_name(call);
  if (name.empty()) return {};
  const std::string link =
      fmt::format("/proc/{}/fd/{}", call.pid, static_cast<int>(call.data.args[0]));
  const OwnedFd directory(::open(link.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  struct statfs system {};
  if (!directory || ::fstatfs(directory.get(), &system) < 0 || system.f_type != PROC_SUPER_MAGIC)
    return {};
  // One with O_PATH cannot be handed over.
  return OwnedFd(::openat(directory.get(), name.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
}

void answer_call(const OwnedFd& listener) {
  seccomp_notif call{};
  if (::ioctl(listener.get(), SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) return;
  if (const OwnedFd file = open_for(call)) {
    seccomp_notif_addfd given{call.id, SECCOMP_ADDFD_FLAG_SEND, static_cast<__u32>(file.get()), 0,
                              0};
    if (::ioctl(listener.get(), SECCOMP_IOCTL_NOTIF_ADDFD, &given) >= 0) return;
  }
  seccomp_notif_resp go_on{call.id, 0, 0, SECCOMP_USER_NOTIF_FLAG_CONTINUE};
  ::ioctl(listener.get(), SECCOMP_IOCTL_NOTIF_SEND, &go_on);
}

void serve_calls(LocalSocket from_child) {
  const auto packet = from_child.receive(kForever, /*most_fds=*/1);
  if (!packet || !*packet || (*packet)->fds.empty()) return;
  const OwnedFd& listener = (*packet)->fds.front();
  for (pollfd ready{listener.get(), POLLIN, 0}; (ready.revents & POLLHUP) == 0;)
    if (::poll(&ready, 1, -1) > 0 && (ready.revents & POLLIN) != 0) answer_call(listener);
}

}  // namespace

Result<std::unique_ptr<MapFilesProxy>> MapFilesProxy::start() {
  DROVER_TRY(auto sockets, LocalSocket::pair());
  std::unique_ptr<MapFilesProxy> proxy(new MapFilesProxy(std::move(sockets.first)));
  proxy->thread_ = std::thread(serve_calls, std::move(sockets.second));
  return proxy;
}

MapFilesProxy::~MapFilesProxy() {
  to_thread_.release().reset();
  thread_.join();
}

// It confines nothing, so calls of other architectures need no care.
Status MapFilesProxy::use() {
  std::array<sock_filter, 6> code = {{
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_openat, 0, 3),
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, args)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, static_cast<__u32>(AT_FDCWD), 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  }};
  const sock_fprog filter{code.size(), code.data()};
  const OwnedFd listener(static_cast<int>(
      ::syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter)));
  if (!listener) return errno_error("seccomp");
  return to_thread_.send(as_bytes("listener"), std::array{listener.get()});
}

}  // namespace drover::checkpoint
