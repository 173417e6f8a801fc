#include "migrate/deputy/files/inotify_share.h"

#include <fmt/format.h>
#include <sys/inotify.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <algorithm>

#include "common/kernel_file.h"

namespace drover {
namespace {

/// One of so many on this node. It is an abstract name (unix(7)), which ends with its holder;
/// nobody can connect to it.
OwnedFd take_inotify_slot(std::uint64_t slots) {
  OwnedFd slot(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  for (std::uint64_t i = 0; slot && i < slots; ++i) {
    sockaddr_un name{.sun_family = AF_UNIX, .sun_path = {}};
    const std::size_t length =
        fmt::format("drover-inotify-{}", i).copy(&name.sun_path[1], sizeof name.sun_path - 1);
    const auto size = static_cast<socklen_t>(sizeof name.sun_family + 1 + length);
    if (bind(slot.get(), reinterpret_cast<const sockaddr*>(&name), size) == 0) return slot;
  }
  return {};
}

}  // namespace

InotifyShare InotifyShare::take() {
  constexpr std::uint64_t kShareOneIn = 4, kMostSlots = 64;
  const auto share_of = [](const char* limit) -> std::uint64_t {
    return read_kernel_number(limit).value_or(0) / kShareOneIn;
  };
  const std::uint64_t slots =
      std::min(kMostSlots, share_of("/proc/sys/fs/inotify/max_user_instances"));
  OwnedFd slot = take_inotify_slot(slots);
  if (!slot) return {};
  return {std::move(slot), OwnedFd(inotify_init1(IN_NONBLOCK | IN_CLOEXEC)),
          share_of("/proc/sys/fs/inotify/max_user_watches") / slots};
}

}  // namespace drover
