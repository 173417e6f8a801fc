#include "tools/borrow/relay.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <deque>
#include <random>

namespace drover::relay_test {
namespace {

using borrow::Frame;
using borrow::Relay;

/// Two relays, with a queue of frames in each direction.
struct Bridge {
  Relay::Send into(std::deque<Frame>& queue) {
    return [&queue](Frame frame) { queue.push_back(std::move(frame)); };
  }
  static OwnedFd pair_with(std::vector<OwnedFd>& others) {
    std::array<int, 2> ends{};
    ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data());
    others.emplace_back(ends[0]);
    return OwnedFd(ends[1]);
  }
  void turn() {
    const auto stop = loop->after({}, [this] { loop->stop(); });
    ASSERT_TRUE(loop->run());
    for (; !to_host.empty(); to_host.pop_front()) host.take(to_host.front());
    for (; !to_home.empty(); to_home.pop_front()) home.take(to_home.front());
  }

  std::unique_ptr<EventLoop> loop = *EventLoop::create();
  std::deque<Frame> to_host, to_home;
  std::vector<OwnedFd> clients, servers;
  Relay home{*loop, Relay::End::kHome, into(to_host), [](auto, auto) { return refusal("no"); }};
  Relay host{*loop, Relay::End::kHost, into(to_home),
             [this](auto, auto) { return pair_with(servers); }};
};

TEST(Relay, PassesEveryByteAndTheEndWhileAnotherConnectionIsNotRead) {
  Bridge bridge;
  for (int i = 0; i < 2; ++i) bridge.home.carry(Bridge::pair_with(bridge.clients), "n2", 0);
  bridge.turn();
  std::mt19937 random(1);
  std::string sent(5 * Relay::kWindowBytes, '\0'), received;
  for (char& byte : sent) byte = static_cast<char>(random());
  std::size_t written = 0, stuck = 0;
  bool has_ended = false;
  for (int turn = 0; !has_ended && turn < 100'000; ++turn) {
    stuck += std::max<ssize_t>(::write(bridge.clients[0].get(), sent.data(), sent.size()), 0);
    const std::size_t size = std::min<std::size_t>(random() % 300'000, sent.size() - written);
    if (size > 0)
      written += std::max<ssize_t>(::write(bridge.clients[1].get(), &sent[written], size), 0);
    if (written == sent.size()) ::shutdown(bridge.clients[1].get(), SHUT_WR);
    bridge.turn();
    std::string piece(1 + random() % 100'000, '\0');
    const ssize_t got = ::read(bridge.servers[1].get(), piece.data(), piece.size());
    received.append(piece, 0, std::max<ssize_t>(got, 0));
    has_ended = got == 0;
  }
  EXPECT_TRUE(has_ended);
  EXPECT_TRUE(received == sent);
  EXPECT_LT(stuck, 2 * Relay::kWindowBytes);
}

TEST(Relay, ClosesAConnectionThatTheOtherEndCannotMake) {
  Bridge bridge;
  bridge.host.carry(Bridge::pair_with(bridge.clients), "n1", 0);
  bridge.home.carry(Bridge::pair_with(bridge.clients), "n2", /*offset=*/22);
  bridge.turn();
  bridge.turn();
  char byte = 0;
  for (const OwnedFd& client : bridge.clients) EXPECT_EQ(::read(client.get(), &byte, 1), 0);
  EXPECT_TRUE(bridge.servers.empty());
}

}  // namespace
}  // namespace drover::relay_test
