#include "common/net/tcp_socket.h"

namespace drover {

Result<TcpAddress> tcp_address(const std::string& ip, std::uint16_t port) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  addrinfo* found = nullptr;
  const int code = ::getaddrinfo(ip.c_str(), std::to_string(port).c_str(), &hints, &found);
  if (code != 0) return invalid_input(ip + ": " + ::gai_strerror(code));
  return TcpAddress(found, ::freeaddrinfo);
}

Result<OwnedFd> tcp_listen(const std::string& ip, std::uint16_t port, const std::string& what,
                           int backlog) {
  DROVER_TRY(const TcpAddress found, tcp_address(ip, port));
  OwnedFd fd(::socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  const int one = 1;
  if (!fd || ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) < 0 ||
      ::bind(fd.get(), found->ai_addr, found->ai_addrlen) < 0 || ::listen(fd.get(), backlog) < 0)
    return errno_error(what);
  return fd;
}

std::uint16_t port_of(const OwnedFd& socket) {
  sockaddr_storage address{};
  socklen_t size = sizeof address;
  ::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address), &size);
  return ntohs(address.ss_family == AF_INET6 ? reinterpret_cast<sockaddr_in6&>(address).sin6_port
                                             : reinterpret_cast<sockaddr_in&>(address).sin_port);
}

}  // namespace drover
