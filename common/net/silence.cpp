#include "common/net/silence.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <array>
#include <cstdint>

namespace drover {

Status notice_silence(int socket, std::chrono::milliseconds limit) {
  const int on = 1;
  constexpr int kMostProbes = 100;  // the kernel allows 127
  const auto seconds = static_cast<int>(limit / std::chrono::seconds(1));
  const int interval = (seconds + kMostProbes - 1) / kMostProbes;
  const int probes = (seconds - 1) / interval;
  const auto unacknowledged = static_cast<unsigned>(limit.count());
  if (setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on) != 0 ||
      setsockopt(socket, IPPROTO_TCP, TCP_KEEPIDLE, &interval, sizeof interval) != 0 ||
      setsockopt(socket, IPPROTO_TCP, TCP_KEEPINTVL, &interval, sizeof interval) != 0 ||
      setsockopt(socket, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes) != 0 ||
      setsockopt(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &unacknowledged, sizeof unacknowledged) !=
          0) {
    return errno_error("set the keepalive options of a connection");
  }
  return {};
}

std::chrono::milliseconds since_acknowledged(int socket) {
  tcp_info info{};
  socklen_t size = sizeof info;
  if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return {};
  return std::chrono::milliseconds(info.tcpi_last_ack_recv);
}

std::size_t unacknowledged_bytes(int socket) {
  int bytes = 0;
  return ioctl(socket, SIOCOUTQ, &bytes) == 0 ? static_cast<std::size_t>(bytes) : 0;
}

std::chrono::nanoseconds least_round_trip(int socket) {
  // Up to tcpi_min_rtt, which <linux/tcp.h> has and the C library's struct may lack.
  std::array<std::uint32_t, 38> info{};
  socklen_t size = sizeof info;
  if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, info.data(), &size) != 0 || info.back() == ~0U)
    return {};
  return std::chrono::microseconds(info.back());
}

}  // namespace drover
