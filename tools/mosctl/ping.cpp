#include "tools/mosctl/ping.h"

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <cstdint>

#include "common/net/tcp_socket.h"
#include "common/owned_fd.h"

namespace drover::mosctl {
namespace {

/// Type, code, checksum, identifier, sequence number. The kernel fills in the checksum of ICMPv6.
using EchoRequest = std::array<std::uint8_t, 8>;
constexpr EchoRequest kEchoRequest4 = {8, 0, 0xf7, 0xff, 0, 0, 0, 0};
constexpr EchoRequest kEchoRequest6 = {128, 0, 0, 0, 0, 0, 0, 0};

}  // namespace

bool answers_ping(const std::string& ip, std::chrono::milliseconds patience) {
  const auto address = tcp_address(ip, 0);
  if (!address) return false;
  const int family = (*address)->ai_family;
  const bool is_ipv4 = family == AF_INET;
  const EchoRequest& request = is_ipv4 ? kEchoRequest4 : kEchoRequest6;
  const OwnedFd socket(
      ::socket(family, SOCK_RAW | SOCK_CLOEXEC, is_ipv4 ? int{IPPROTO_ICMP} : int{IPPROTO_ICMPV6}));
  if (!socket || ::connect(socket.get(), (*address)->ai_addr, (*address)->ai_addrlen) < 0)
    return false;
  // Until it was connected, the socket has received the ICMP of all machines (raw(7)).
  char first = 0;
  while (::recv(socket.get(), &first, 1, MSG_DONTWAIT) >= 0) continue;
  if (::send(socket.get(), request.data(), request.size(), 0) < 0) return false;
  // Any message of that machine shows that it is up, also the rejection of this one.
  pollfd answer{socket.get(), POLLIN, 0};
  return ::poll(&answer, 1, static_cast<int>(patience.count())) > 0 &&
         (answer.revents & POLLIN) != 0;
}

}  // namespace drover::mosctl
