#include "loadd/sensors/tcp_links.h"

#include <arpa/inet.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <linux/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "common/owned_fd.h"

namespace drover {
namespace {

/// An IPv4 peer of an IPv6 socket is given as it is known elsewhere.
std::string peer_of(const inet_diag_msg& socket) {
  in6_addr address{};
  std::memcpy(&address, socket.id.idiag_dst, sizeof address);
  const bool is_mapped = socket.idiag_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&address);
  std::array<char, INET6_ADDRSTRLEN> text{};
  ::inet_ntop(is_mapped ? AF_INET : socket.idiag_family, &socket.id.idiag_dst[is_mapped ? 3 : 0],
              text.data(), text.size());
  return text.data();
}

TcpConnection connection_in(nlmsghdr& message) {
  auto& socket = *static_cast<inet_diag_msg*>(NLMSG_DATA(&message));
  tcp_info info{};
  auto left = static_cast<int>(message.nlmsg_len - NLMSG_LENGTH(sizeof socket));
  for (auto* told = reinterpret_cast<rtattr*>(&socket + 1); RTA_OK(told, left);
       told = RTA_NEXT(told, left))
    if (told->rta_type == INET_DIAG_INFO)
      std::memcpy(&info, RTA_DATA(told), std::min<std::size_t>(RTA_PAYLOAD(told), sizeof info));
  using std::chrono::microseconds;
  return {std::uint64_t{socket.id.idiag_cookie[1]} << 32 | socket.id.idiag_cookie[0],
          peer_of(socket),
          info.tcpi_bytes_acked,
          socket.idiag_wqueue,
          microseconds(info.tcpi_busy_time - std::min(info.tcpi_busy_time, info.tcpi_rwnd_limited)),
          microseconds(info.tcpi_min_rtt == ~0U ? 0 : info.tcpi_min_rtt)};
}

Status add_connections(const OwnedFd& kernel, std::uint8_t family,
                       std::vector<TcpConnection>& connections) {
  constexpr unsigned kEstablished = 1;  // TCP_ESTABLISHED, whose header clashes with linux/tcp.h
  struct {
    nlmsghdr header;
    inet_diag_req_v2 body;
  } request{{sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST | NLM_F_DUMP, 0, 0},
            {family, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0, 1 << kEstablished, {}}};
  if (::send(kernel.get(), &request, sizeof request, 0) < 0) return errno_error("sock_diag");
  const uid_t own = ::geteuid();
  alignas(nlmsghdr) std::array<char, 32 << 10> buffer;
  for (;;) {
    ssize_t left = ::recv(kernel.get(), buffer.data(), buffer.size(), 0);
    if (left <= 0) return errno_error("sock_diag");
    for (auto* message = reinterpret_cast<nlmsghdr*>(buffer.data()); NLMSG_OK(message, left);
         message = NLMSG_NEXT(message, left)) {
      if (message->nlmsg_type == NLMSG_DONE || message->nlmsg_type == NLMSG_ERROR) {
        const int error = -*static_cast<const int*>(NLMSG_DATA(message));
        return error > 0 ? Status(Error{error, "sock_diag"}) : Status();
      }
      if (message->nlmsg_len < NLMSG_LENGTH(sizeof(inet_diag_msg))) continue;
      const uid_t owner = static_cast<const inet_diag_msg*>(NLMSG_DATA(message))->idiag_uid;
      if (owner == 0 || owner == own) connections.push_back(connection_in(*message));
    }
  }
}

/// It has been sending all the time, and has more on its way than its round trip explains. A
/// question and its answer, or a sender that has no more to send, meet only the first condition.
bool is_held_up(const TcpConnection& now, const TcpConnection& before, double bytes_per_second,
                std::chrono::duration<double> passed) {
  constexpr double kAllTheTime = 0.9, kLeastQueueBytes = 64 << 10;
  const double in_flight =
      bytes_per_second * std::chrono::duration<double>(now.least_round_trip).count();
  return bytes_per_second > 0 && now.busy - before.busy >= kAllTheTime * passed &&
         static_cast<double>(now.unacknowledged_bytes) >= kLeastQueueBytes + 1.5 * in_flight;
}

}  // namespace

Result<std::vector<TcpConnection>> list_tcp_connections() {
  const OwnedFd kernel(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  if (!kernel) return errno_error("sock_diag");
  std::vector<TcpConnection> connections;
  DROVER_CHECK(add_connections(kernel, AF_INET, connections));
  static_cast<void>(add_connections(kernel, AF_INET6, connections));  // a kernel may lack IPv6
  return connections;
}

LinkSamples TcpLinks::sample(TimePoint now, std::span<const TcpConnection> connections,
                             const std::map<std::string, std::string>& nodes) {
  const std::chrono::duration<double> passed = now - std::exchange(sampled_, now);
  std::map<std::uint64_t, TcpConnection> before = std::exchange(last_, {});
  LinkSamples samples;
  for (const TcpConnection& connection : connections) {
    const auto node = nodes.find(connection.peer);
    if (node == nodes.end() || passed.count() <= 0) continue;
    const TcpConnection& last = before[connection.cookie];
    last_[connection.cookie] = connection;
    // Of a connection that is seen for the first time, this may include earlier periods.
    const double seconds =
        std::max(passed, std::chrono::duration<double>(connection.busy - last.busy)).count();
    const double rate =
        static_cast<double>(connection.acknowledged_bytes - last.acknowledged_bytes) / seconds;
    LinkSample& sample = samples[node->second];
    sample.bytes_per_second += rate;
    sample.is_full = sample.is_full || is_held_up(connection, last, rate, passed);
    const double round_trip = std::chrono::duration<double>(connection.least_round_trip).count();
    if (round_trip > 0 && (sample.round_trip == 0 || round_trip < sample.round_trip))
      sample.round_trip = round_trip;
  }
  return samples;
}

}  // namespace drover
