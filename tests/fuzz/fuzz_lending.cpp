// What another node can say to one that borrows a content from it: nothing but that content is
// stored. The input is frames, each a byte for its type, one for its size, and its payload.
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <thread>

#include "migrate/contentd/lending.h"
#include "remote-syscall/body_messages.h"

using namespace drover;

namespace {

constexpr ChannelKey kKey{std::byte{1}};
constexpr std::chrono::seconds kHandshake{5};
constexpr std::array kTypes = {FrameType::kContent, FrameType::kHeartbeat, FrameType::kFailed,
                               FrameType::kBorrow, FrameType::kPages};

void require(bool held) {
  if (!held) std::abort();
}

void play_lender(OwnedFd socket, ByteView input) {
  auto channel = SecureChannel::open(std::move(socket), ChannelRole::kAcceptor, kKey, kHandshake);
  require(channel && channel->receive_within(kHandshake));
  while (input.size() >= 2) {
    const FrameType kind = kTypes[std::to_integer<std::size_t>(input[0]) % kTypes.size()];
    const std::size_t size = std::min(std::to_integer<std::size_t>(input[1]), input.size() - 2);
    if (!channel->send(type(kind), input.subspan(2, size))) return;
    input = input.subspan(2 + size);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  int ends[2];
  require(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
  const std::jthread lender(play_lender, OwnedFd(ends[0]),
                            ByteView(reinterpret_cast<const std::byte*>(data), size));
  auto channel = SecureChannel::open(OwnedFd(ends[1]), ChannelRole::kDialler, kKey, kHandshake);
  require(channel.ok());
  const Bytes content(4);
  const WantedContent wanted{sha256(content)};
  MemoryStore store;
  const auto got = borrow_content(*channel, wanted, content.size(), store, [] { return Status{}; });
  const auto found = store.find(wanted.sharing(), wanted.key);
  require(found && found->has_value() == (got && *got));
  if (!*found) return 0;
  Bytes stored(content.size() + 1);
  stored.resize(static_cast<std::size_t>(pread((*found)->get(), stored.data(), stored.size(), 0)));
  require(stored == content);
  return 0;
}
