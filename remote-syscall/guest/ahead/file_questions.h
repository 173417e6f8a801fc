// Questions about a descriptor that the C library asks in more than one way.
#pragma once

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>

#include <optional>
#include <span>

#include "remote-syscall/guest/body/held_call.h"

namespace drover {

/// isatty(3). From 2.42 on glibc asks TCGETS2 (github.com/google/gvisor/pull/12589), and musl asks
/// TIOCGWINSZ (github.com/mattn/go-isatty/issues/76).
inline bool asks_for_terminal(const HeldCall& call) {
  constexpr std::uint32_t kTcgets2 = 0x802c542a;  // its macro needs the kernel's struct termios2
  const auto request = static_cast<std::uint32_t>(call.arguments[1]);
  return call.number == SYS_ioctl &&
         (request == TCGETS || request == kTcgets2 || request == TIOCGWINSZ);
}

/// Where the result goes, if the call is an fstat(3).
inline std::optional<ForeignAddress> buffer_of_fstat(const HeldCall& call,
                                                     const ForeignMemory& memory) {
  const CallArguments& a = call.arguments;
  if (call.number == SYS_fstat) return ForeignAddress(a[1]);
  if (call.number != SYS_newfstatat || static_cast<int>(a[3]) != AT_EMPTY_PATH) return std::nullopt;
  std::byte first{1};
  if (memory.read_as_process(ForeignAddress(a[1]), std::span(&first, 1)) != 1 ||
      first != std::byte{0})
    return std::nullopt;
  return ForeignAddress(a[2]);
}

}  // namespace drover
