// What a borrowed host sends to home: frames, which a relay then takes.
#include <sys/socket.h>

#include <array>
#include <cstdint>
#include <vector>

#include "common/cluster/identity.h"
#include "tools/borrow/relay.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace drover;
  static const auto loop = *EventLoop::create();
  std::vector<OwnedFd> servers;
  const auto connect = [&](const std::string&, unsigned) -> Result<OwnedFd> {
    std::array<int, 2> ends{};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) < 0)
      return errno_error("socketpair");
    servers.emplace_back(ends[0]);
    return OwnedFd(ends[1]);
  };
  borrow::Relay relay(
      *loop, borrow::Relay::End::kHome, [](const borrow::Frame&) {}, connect);
  borrow::FrameReader reader;
  reader.append({reinterpret_cast<const char*>(data), size});
  for (auto frame = reader.take(); frame && *frame; frame = reader.take()) {
    relay.take(**frame);
    static_cast<void>(parse_node_key((*frame)->words));
  }
  return 0;
}
