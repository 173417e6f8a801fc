// TCP sockets by IP addresses in figures, for which no name server is asked.
#pragma once

#include <netdb.h>

#include <memory>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

using TcpAddress = std::unique_ptr<addrinfo, void (*)(addrinfo*)>;
Result<TcpAddress> tcp_address(const std::string& ip, std::uint16_t port);

/// It does not block. `what` is the socket's name in errors.
Result<OwnedFd> tcp_listen(const std::string& ip, std::uint16_t port, const std::string& what,
                           int backlog = SOMAXCONN);
std::uint16_t port_of(const OwnedFd& socket);

}  // namespace drover
