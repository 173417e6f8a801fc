// What a deputy or a guest supervisor can do before it has its order.
#pragma once

#include <malloc.h>
#include <poll.h>
#include <sys/socket.h>

#include <chrono>

#include "common/net/secure_channel.h"
#include "common/owned_fd.h"

namespace drover {

/// Has buffers of the usual sizes reused: by default each is mapped and unmapped, and its pages
/// fault anew, and a thread's heap grows by a system call for each page (mallopt(3)).
inline void reuse_freed_memory() {
  constexpr int kKeptBytes = 2 << 20;
  ::mallopt(M_ARENA_MAX, 1);
  ::mallopt(M_MMAP_THRESHOLD, kKeptBytes);
  ::mallopt(M_TRIM_THRESHOLD, 2 * kKeptBytes);
}

/// OpenSSL takes milliseconds to load its algorithms and to seed its generator, on first use.
/// Unless the order waits on `control` already, this begins a handshake with nobody for that.
inline void warm_up_tls(int control, ChannelRole role) {
  pollfd order{control, POLLIN, 0};
  int ends[2];
  if (::poll(&order, 1, 0) != 0 || ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
    return;
  ::close(ends[1]);
  static_cast<void>(SecureChannel::open(OwnedFd(ends[0]), role, {}, std::chrono::milliseconds(0)));
}

}  // namespace drover
