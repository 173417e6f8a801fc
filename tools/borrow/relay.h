// Carries the daemons' TCP connections through one login's stream, where ssh is the only way. The
// daemons encrypt and authenticate as always. Each connection has a window, so one that is not read
// holds up no other.
//
//   open ID NODE OFFSET   the receiver connects to that port of that node
//   data ID               bytes
//   read ID COUNT         so many bytes have been passed on
//   last ID               no more data follows
//   reset ID              the connection has failed
#pragma once

#include <functional>
#include <map>

#include "common/event_loop.h"
#include "tools/borrow/frames.h"

namespace drover::borrow {

class Relay {
 public:
  static constexpr std::size_t kWindowBytes = 1 << 20;
  static constexpr std::size_t kMostConnections = 8192;

  enum class End : std::uint8_t { kHome = 0, kHost = 1 };
  using Send = std::function<void(Frame)>;
  using Connect = std::function<Result<OwnedFd>(const std::string& node, unsigned offset)>;

  Relay(EventLoop& loop, End end, Send send, Connect connect)
      : loop_(loop),
        last_id_(static_cast<std::uint64_t>(end)),
        send_(std::move(send)),
        connect_(std::move(connect)) {}
  Relay(const Relay&) = delete;
  Relay& operator=(const Relay&) = delete;
  /// Resets its connections.
  ~Relay();

  /// `socket` does not block, and was meant for that port of `node`.
  void carry(OwnedFd socket, const std::string& node, unsigned offset);
  /// Ignores other verbs.
  void take(const Frame& frame);

 private:
  struct Connection {
    OwnedFd socket;
    std::string unwritten;
    std::size_t credit = kWindowBytes, passed_on = 0;
    bool has_read_all = false, has_received_all = false, has_written_all = false;
    EventLoop::Hold watch;
  };

  bool add(std::uint64_t id, OwnedFd socket);
  void serve(std::uint64_t id, bool may_read);
  bool write(std::uint64_t id, Connection& connection);
  bool read(std::uint64_t id, Connection& connection);
  void drop(std::uint64_t id);
  void say(const char* verb, std::uint64_t id) { send_({kAllTasks, verb, std::to_string(id)}); }

  EventLoop& loop_;
  std::uint64_t last_id_;  // each end has its own parity
  Send send_;
  Connect connect_;
  std::map<std::uint64_t, Connection> connections_;
};

}  // namespace drover::borrow
