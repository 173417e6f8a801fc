#include "tools/borrow/relay.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <array>

#include "common/text.h"
#include "tools/borrow/ports.h"

namespace drover::borrow {

Relay::~Relay() {
  while (!connections_.empty()) drop(connections_.begin()->first);
}

void Relay::carry(OwnedFd socket, const std::string& node, unsigned offset) {
  const std::uint64_t id = last_id_ += 2;
  if (add(id, std::move(socket)))
    send_({kAllTasks, "open", fmt::format("{} {} {}", id, node, offset)});
}

void Relay::take(const Frame& frame) {
  std::vector<std::string> words = split_words(frame.words);
  words.resize(3);
  const std::uint64_t id = parse_number(words[0]).value_or(0);
  if (frame.verb == "open" && id % 2 != last_id_ % 2) {
    const unsigned offset = parse_number<unsigned>(words[2]).value_or(kDaemonPorts);
    auto socket = offset < kDaemonPorts ? connect_(words[1], offset) : refusal("no such port");
    if (!socket || !add(id, *std::move(socket))) say("reset", id);
    return;
  }
  const auto found = connections_.find(id);
  if (found == connections_.end()) return;
  Connection& connection = found->second;
  if (frame.verb == "reset") return drop(id);
  if (frame.verb == "last") connection.has_received_all = true;
  if (frame.verb == "data") connection.unwritten += frame.bytes;
  if (frame.verb == "read")
    connection.credit +=
        std::min(parse_number(words[1]).value_or(0), kWindowBytes - connection.credit);
  if (connection.unwritten.size() > kWindowBytes) return say("reset", id), drop(id);
  serve(id, /*may_read=*/frame.verb == "read");
}

// The watch is edge-triggered: a connection without credit would otherwise keep the loop busy.
bool Relay::add(std::uint64_t id, OwnedFd socket) {
  constexpr int kOn = 1;
  if (connections_.size() >= kMostConnections || connections_.contains(id)) return false;
  ::setsockopt(socket.get(), IPPROTO_TCP, TCP_NODELAY, &kOn, sizeof kOn);
  auto watch = loop_.watch(socket.get(), EPOLLIN | EPOLLOUT | EPOLLET, [this, id](auto events) {
    serve(id, (events & ~std::uint32_t{EPOLLOUT}) != 0);
  });
  if (!watch) return false;
  Connection& connection = connections_[id];
  connection.socket = std::move(socket);
  connection.watch = *std::move(watch);
  return true;
}

void Relay::serve(std::uint64_t id, bool may_read) {
  Connection& connection = connections_.at(id);
  const bool has_written = write(id, connection);
  // What has come before a failure is still passed on.
  if (((may_read || !has_written) && !read(id, connection)) || !has_written)
    return say("reset", id), drop(id);
  if (connection.has_read_all && connection.has_written_all) connections_.erase(id);
}

/// False if the connection has failed, like the next.
bool Relay::write(std::uint64_t id, Connection& connection) {
  if (std::string& unwritten = connection.unwritten; !unwritten.empty()) {
    const ssize_t size =
        ::send(connection.socket.get(), unwritten.data(), unwritten.size(), MSG_NOSIGNAL);
    if (size < 0) return errno == EAGAIN;
    unwritten.erase(0, size);
    if ((connection.passed_on += size) >= kWindowBytes / 4)
      send_({kAllTasks, "read", fmt::format("{} {}", id, std::exchange(connection.passed_on, 0))});
  }
  if (connection.unwritten.empty() && connection.has_received_all &&
      !std::exchange(connection.has_written_all, true))
    ::shutdown(connection.socket.get(), SHUT_WR);
  return true;
}

bool Relay::read(std::uint64_t id, Connection& connection) {
  std::array<char, 64 << 10> piece;
  while (connection.credit > 0 && !connection.has_read_all) {
    const ssize_t size =
        ::read(connection.socket.get(), piece.data(), std::min(piece.size(), connection.credit));
    if (size < 0) return errno == EAGAIN;
    connection.credit -= size;
    connection.has_read_all = size == 0;
    send_({kAllTasks, size == 0 ? "last" : "data", std::to_string(id),
           std::string(piece.data(), size)});
  }
  return true;
}

/// The daemon sees a reset, as it would without a relay (SO_LINGER in socket(7)).
void Relay::drop(std::uint64_t id) {
  constexpr linger kAtOnce{1, 0};
  ::setsockopt(connections_.at(id).socket.get(), SOL_SOCKET, SO_LINGER, &kAtOnce, sizeof kAtOnce);
  connections_.erase(id);
}

}  // namespace drover::borrow
