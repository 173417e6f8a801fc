// The sending side of a ControlBus: a connection to each node, at whichever of its addresses
// answers. Only the bus's thread uses it. Its functions may throw zmq::error_t.
//
// While messages wait, further attempts are made, at the node's addresses in turn. The earlier ones
// go on, and the first that takes a message wins: ZeroMQ does not tell an address that is dead from
// a handshake that is slow, as on a busy node.
#pragma once

#include <deque>
#include <span>
#include <vector>

#include "common/net/bus_state.h"
#include "common/net/host_names.h"

namespace drover::bus {

/// One of the places at which a node may listen.
struct BusEndpoint {
  std::string host;  // as the membership list has it
  std::string ip;
  std::uint16_t port = 0;
  bool first_of_host = true;
  bool is_listed = true;

  // Never the name: ZeroMQ would look it up in the one thread that serves all connections, and use
  // only its IPv6 address if it has one.
  std::string text() const {
    const bool bracket = ip.find(':') != std::string::npos;
    return "tcp://" + (bracket ? "[" + ip + "]" : ip) + ":" + std::to_string(port);
  }
};

class Sender {
 public:
  /// At one node at a time. The oldest is given up only after the time limit of its handshake.
  static constexpr std::size_t kMostAttempts = 4;

  /// All outlive this.
  Sender(const Plane& plane, const CurveKeys& keys, Shared& shared, zmq::context_t& context)
      : plane_(plane), keys_(keys), shared_(shared), context_(context) {}

  /// Sends what can be sent now, connecting where needed; true if something must wait.
  bool send_queued();
  /// A message of the node has come from this address, which is then tried, too.
  void heard_from(const std::string& node, std::string_view ip);
  /// Drops what the connection has not sent yet.
  void disconnect(const std::string& node);
  void close_all() { dialled_.clear(); }

  void add_poll_items(std::vector<zmq::pollitem_t>& items);
  /// `items`: those that it has added.
  void on_polled(std::span<const zmq::pollitem_t> items);

 private:
  using milliseconds = std::chrono::milliseconds;
  static constexpr int kLingerMs = 200;
  static constexpr milliseconds kBetweenAttempts{1500};  // a handshake is four round trips

  struct Attempt {
    zmq::socket_t socket;
    BusEndpoint endpoint;
  };

  /// The connection to one node, to send.
  struct Dialled {
    std::deque<Attempt> attempts;  // oldest first; only one while no message waits
    CurvePublicKey key{};          // by which they were made
    std::size_t next_address = 0;
    std::string found_at;             // when that was last looked at
    Clock::time_point stuck_since{};  // when the queue last began to wait; zero if it does not
    Clock::time_point last_used{};
  };

  void drop_expired(Clock::time_point now);
  void close_idle(Clock::time_point now);
  void tend(Dialled& peer, const Member& member, Clock::time_point now);
  std::vector<BusEndpoint> endpoints_of(const Member& member, bool keeps_order);
  void dial(Dialled& peer, const Member& member, const BusEndpoint& endpoint);
  void flush(const std::string& node, Dialled& peer);
  static bool hand_over(Dialled& peer, ByteView message);
  FoundAddresses found() const;

  const Plane& plane_;
  const CurveKeys& keys_;
  Shared& shared_;
  zmq::context_t& context_;
  std::map<std::string, Dialled> dialled_;
  std::map<std::string, std::string> heard_from_;  // IP addresses, by node
  HostNames names_;
};

}  // namespace drover::bus
