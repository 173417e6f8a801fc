#include "migrate/migrated/jobs/exit_statuses.h"

#include <arpa/inet.h>
#include <linux/cn_proc.h>
#include <linux/connector.h>
#include <linux/filter.h>
#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <array>
#include <cstring>
#include <utility>
#include <vector>

#include "common/log.h"

namespace drover {
namespace {

constexpr std::size_t kConnectorHeaders = sizeof(nlmsghdr) + sizeof(cn_msg);
/// PROC_EVENT_EXIT, whose scope in C++ depends on the version of the kernel's headers.
constexpr std::uint32_t kConnectorExit = 0x8000'0000;

/// The events have the pids of that one, whose inode is PROC_PID_INIT_INO.
bool is_in_first_pid_namespace() {
  struct stat status {};
  return ::stat("/proc/self/ns/pid", &status) == 0 && status.st_ino == 0xEFFF'FFFC;
}

Status tell_connector(const OwnedFd& socket, proc_cn_mcast_op operation) {
  std::array<char, kConnectorHeaders + sizeof operation> packet{};
  const nlmsghdr outer{packet.size(), NLMSG_DONE, 0, 0, 0};
  cn_msg inner{};
  inner.id = {CN_IDX_PROC, CN_VAL_PROC};
  inner.len = sizeof operation;
  std::memcpy(packet.data(), &outer, sizeof outer);
  std::memcpy(&packet[sizeof outer], &inner, sizeof inner);
  std::memcpy(&packet[kConnectorHeaders], &operation, sizeof operation);
  if (::send(socket.get(), packet.data(), packet.size(), 0) < 0) return errno_error("send");
  return {};
}

}  // namespace

void ExitStatuses::watch(const std::shared_ptr<JobRoot>& root) {
  if (std::exchange(roots_[root->pid], root)) return;
  if (socket_) return set_filter();
  if (const Status listens = listen(); !listens) {
    log_debug("process events connector: {}", listens.error().message());
    watch_.reset();
    socket_.reset();
  }
}

void ExitStatuses::keep_only(const std::function<bool(const JobRoot&)>& wanted) {
  if (socket_) take_events();
  std::erase_if(roots_, [&](const auto& entry) { return !wanted(*entry.second); });
  if (roots_.empty()) stop_listening();
}

Status ExitStatuses::listen() {
  if (!is_in_first_pid_namespace()) return refusal("not in the first pid namespace");
  socket_.reset(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_CONNECTOR));
  if (!socket_) return errno_error("socket");
  set_filter();
  const sockaddr_nl group{AF_NETLINK, 0, 0, CN_IDX_PROC};
  if (::bind(socket_.get(), reinterpret_cast<const sockaddr*>(&group), sizeof group) < 0)
    return errno_error("bind");
  DROVER_TRY(watch_, loop_.watch(socket_.get(), EPOLLIN, [this](std::uint32_t) { take_events(); }));
  return tell_connector(socket_, PROC_CN_MCAST_LISTEN);
}

// The kernel counts its listeners, and does not count down when a socket is closed.
void ExitStatuses::stop_listening() {
  if (socket_) static_cast<void>(tell_connector(socket_, PROC_CN_MCAST_IGNORE));
  watch_.reset();
  socket_.reset();
}

// A filter loads words in network byte order.
void ExitStatuses::set_filter() const {
  constexpr sock_filter kTake = BPF_STMT(BPF_RET | BPF_K, UINT32_MAX);
  constexpr sock_filter kDrop = BPF_STMT(BPF_RET | BPF_K, 0);
  std::vector<sock_filter> code = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, kConnectorHeaders + offsetof(proc_event, what)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, htonl(kConnectorExit), 1, 0), kDrop,
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS,
               kConnectorHeaders + offsetof(proc_event, event_data.exit.process_tgid))};
  const bool picks = roots_.size() <= kMostFiltered;
  if (picks)
    for (const auto& [pid, root] : roots_) {
      code.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, htonl(pid), 0, 1));
      code.push_back(kTake);
    }
  code.push_back(picks ? kDrop : kTake);
  const sock_fprog filter{static_cast<unsigned short>(code.size()), code.data()};
  if (::setsockopt(socket_.get(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) < 0)
    ::setsockopt(socket_.get(), SOL_SOCKET, SO_DETACH_FILTER, &filter, sizeof filter);
}

// Each thread has an event. One that ends alone has 0; those that end with the process have its
// status.
void ExitStatuses::take_events() {
  constexpr int kMostAtOnce = 1000;
  std::array<char, kConnectorHeaders + sizeof(proc_event)> packet{};
  for (int i = 0; i<kMostAtOnce&& ::recv(socket_.get(), packet.data(), packet.size(), 0)> 0; ++i) {
    proc_event event{};
    std::memcpy(&event, &packet[kConnectorHeaders], sizeof event);
    const auto& thread = event.event_data.exit;
    const auto root = roots_.find(thread.process_tgid);
    if (event.what != kConnectorExit || root == roots_.end()) continue;
    if (thread.process_pid == thread.process_tgid || thread.exit_code != 0)
      root->second->wait_status = static_cast<int>(thread.exit_code);
  }
}

}  // namespace drover
