// Noticing that the other end of a TCP connection has fallen silent.
#pragma once

#include <chrono>
#include <cstddef>

#include "common/result.h"

namespace drover {

/// Makes the connection fail with ETIMEDOUT when its peer has not been heard of for about
/// `limit` (whole seconds): by TCP's own keep-alive when it is idle, and by the age of what is
/// not acknowledged when it is not (tcp(7): TCP_KEEPIDLE and its fellows, TCP_USER_TIMEOUT).
Status notice_silence(int socket, std::chrono::milliseconds limit);

/// How long ago the peer's kernel has last acknowledged anything (tcp(7): TCP_INFO). That is a
/// silence only if something is being sent.
std::chrono::milliseconds since_acknowledged(int socket);

/// Bytes that the kernel has been given and that the peer has not acknowledged (tcp(7): SIOCOUTQ);
/// 0 if it is not known.
std::size_t unacknowledged_bytes(int socket);

/// The shortest round trip that the connection has seen lately; 0 if it is not known.
std::chrono::nanoseconds least_round_trip(int socket);

}  // namespace drover
