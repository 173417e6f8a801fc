#include "tools/borrow/ports.h"

#include <random>

#include "common/net/tcp_socket.h"

namespace drover::borrow {

// They are below the ports that connections get (ip_local_port_range in ip(7)).
Result<NodePorts> choose_ports(std::uint16_t avoided) {
  constexpr unsigned kLowest = 20'000, kSets = 3000, kTries = 100;
  std::random_device random;
  Result<OwnedFd> last = refusal("no TCP ports are free");
  for (unsigned tries = 0; tries < kTries; ++tries) {
    const auto first = static_cast<std::uint16_t>(kLowest + random() % kSets * (kDaemonPorts + 1));
    if (first == avoided) continue;
    for (unsigned offset = 0; offset <= kProbeOffset && (offset == 0 || last); ++offset)
      last = tcp_listen(kAnyAddress, static_cast<std::uint16_t>(first + offset), "TCP port");
    if (last) return NodePorts{first, *std::move(last)};
  }
  return last.error();
}

Result<OwnedFd> begin_to_connect(const std::string& ip, unsigned port) {
  DROVER_TRY(const TcpAddress address, tcp_address(ip, static_cast<std::uint16_t>(port)));
  OwnedFd socket(::socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!socket ||
      (::connect(socket.get(), address->ai_addr, address->ai_addrlen) < 0 && errno != EINPROGRESS))
    return errno_error("connect to " + ip);
  return socket;
}

}  // namespace drover::borrow
