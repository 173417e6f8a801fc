#include "tools/mosctl/invite_network.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <openssl/rand.h>
#include <poll.h>

#include "common/net/host_names.h"
#include "common/net/tcp_socket.h"
#include "common/net/tls_socket.h"
#include "common/openssl_error.h"
#include "tools/mosctl/own_line.h"

namespace drover::mosctl {
namespace {

using std::chrono::milliseconds;

constexpr int kBacklog = 16;
constexpr std::size_t kMostQuestion = 512;
constexpr milliseconds kAskAgain{500};

sockaddr_in ipv4(const std::string& address, std::uint16_t port) {
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(port);
  ::inet_pton(AF_INET, address.c_str(), &to.sin_addr);
  return to;
}

Result<OwnedFd> udp_socket() {
  OwnedFd socket(::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!socket) return errno_error("socket");
  return socket;
}

}  // namespace

Result<OwnedFd> listen_at(const std::string& address, std::uint16_t port) {
  return tcp_listen(address, port, address + " port " + std::to_string(port), kBacklog);
}

Result<OwnedFd> listen_for_questions(std::uint16_t port) {
  DROVER_TRY(OwnedFd socket, udp_socket());
  // A socket that is bound to one address does not get what is sent to everybody.
  const sockaddr_in any = ipv4("0.0.0.0", port);
  if (::bind(socket.get(), reinterpret_cast<const sockaddr*>(&any), sizeof any) < 0)
    return errno_error("UDP port " + std::to_string(port));
  return socket;
}

void answer_question(int socket, const Token& token) {
  std::array<std::byte, kMostQuestion> packet{};
  sockaddr_storage from{};
  socklen_t size = sizeof from;
  auto* asker = reinterpret_cast<sockaddr*>(&from);
  const ssize_t got = ::recvfrom(socket, packet.data(), packet.size(), MSG_DONTWAIT, asker, &size);
  if (got <= 0) return;
  const auto answer =
      answer_discovery(token, ByteView(packet).first(static_cast<std::size_t>(got)));
  if (answer) ::sendto(socket, answer->data(), answer->size(), MSG_DONTWAIT, asker, size);
}

Result<OwnedFd> connect_to(const std::string& host, std::uint16_t port,
                           std::chrono::seconds patience) {
  DROVER_TRY(const IpAddresses ips, resolve_host(host));
  Error why = unreachable(host);
  for (const std::string& ip : ips) {
    DROVER_TRY(const TcpAddress one, tcp_address(ip, port));
    OwnedFd socket(::socket(one->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    // connect(2) waits no longer than this, either (socket(7)).
    const timeval limit{patience.count(), 0};
    if (socket && ::setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) == 0 &&
        ::connect(socket.get(), one->ai_addr, one->ai_addrlen) == 0)
      return socket;
    if (ip == ips.front()) why = Error{errno == EINPROGRESS ? ETIMEDOUT : errno, host};
  }
  return why;
}

std::string local_address(int socket) {
  sockaddr_storage address{};
  socklen_t size = sizeof address;
  auto* own = reinterpret_cast<sockaddr*>(&address);
  return ::getsockname(socket, own, &size) == 0 ? text_of(own) : "";
}

std::vector<std::string> broadcast_addresses() {
  std::vector<std::string> found;
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) < 0) return found;
  for (const ifaddrs* one = all; one != nullptr; one = one->ifa_next) {
    if (one->ifa_addr == nullptr || one->ifa_netmask == nullptr ||
        one->ifa_addr->sa_family != AF_INET || !(one->ifa_flags & IFF_UP) ||
        !(one->ifa_flags & IFF_BROADCAST))
      continue;
    // The interface itself need not have been told it; the kernel has a route to it all the same.
    sockaddr_in address = *reinterpret_cast<const sockaddr_in*>(one->ifa_addr);
    address.sin_addr.s_addr |=
        ~reinterpret_cast<const sockaddr_in*>(one->ifa_netmask)->sin_addr.s_addr;
    found.push_back(text_of(reinterpret_cast<const sockaddr*>(&address)));
  }
  ::freeifaddrs(all);
  return found;
}

Result<std::string> find_inviter(const Token& token, std::uint16_t port,
                                 const std::vector<std::string>& everybody, milliseconds patience) {
  DROVER_TRY(const OwnedFd socket, udp_socket());
  const int yes = 1;
  ::setsockopt(socket.get(), SOL_SOCKET, SO_BROADCAST, &yes, sizeof yes);
  Nonce nonce{};
  if (RAND_bytes(reinterpret_cast<unsigned char*>(nonce.data()), nonce.size()) != 1)
    return openssl_error("generate a nonce");
  const Bytes question = discovery_question(token, nonce);
  const auto deadline = deadline_after(patience);
  while (time_left(deadline).count() > 0) {
    for (const std::string& address : everybody) {
      const sockaddr_in to = ipv4(address, port);
      ::sendto(socket.get(), question.data(), question.size(), MSG_DONTWAIT,
               reinterpret_cast<const sockaddr*>(&to), sizeof to);
    }
    const auto ask_again = deadline_after(std::min(kAskAgain, time_left(deadline)));
    while (time_left(ask_again).count() > 0) {
      DROVER_CHECK(wait_for(socket.get(), POLLIN, time_left(ask_again)));
      std::array<std::byte, kMostQuestion> packet{};
      sockaddr_storage from{};
      socklen_t size = sizeof from;
      auto* answerer = reinterpret_cast<sockaddr*>(&from);
      const ssize_t got =
          ::recvfrom(socket.get(), packet.data(), packet.size(), MSG_DONTWAIT, answerer, &size);
      if (got > 0 &&
          is_discovery_answer(token, nonce, ByteView(packet).first(static_cast<std::size_t>(got))))
        return text_of(answerer);
    }
  }
  return unreachable(
      "no invitation with this token found on the local network: try mosctl join HOST TOKEN");
}

}  // namespace drover::mosctl
