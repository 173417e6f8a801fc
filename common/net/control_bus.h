// Short messages between daemons of different nodes: ZeroMQ, always under CURVE. The migrated
// daemons have one bus, the loadd daemons another: by other keys, at another port, so that neither
// kind can speak to the other.
//
// Every node has one ROUTER, bound to its port, to receive, and one DEALER a peer,
// connected when first needed, to send. A thread of the bus owns all sockets; it is also the
// ZAP handler (https://rfc.zeromq.org/spec/27/) that maps a peer's CURVE key to its name by
// the membership list. Nothing that a peer says decides whose message it is.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/cluster/identity.h"
#include "common/cluster/membership.h"
#include "common/result.h"
#include "common/wire.h"

namespace drover {

namespace bus {
struct Plane;
}

inline constexpr std::size_t kMaxBusMessageBytes = 256 * 1024;
/// A message that could not be handed to its node's connection for so long is dropped, and
/// the log says so: an order is not to take effect long after it was given.
inline constexpr std::chrono::seconds kBusMessageLife{10};

/// On the gossip bus. What could not be sent within the life of a gossip message is dropped without
/// a word, and so are connections that nothing was sent on for kGossipIdle.
inline constexpr std::size_t kMaxGossipBusBytes = 128 * 1024;
inline constexpr std::chrono::seconds kGossipBusLife{2};
inline constexpr std::chrono::seconds kGossipIdle{15};

/// loadd's port on a host where migrated has this control port: the next one. The membership list
/// need not name it.
constexpr std::uint16_t gossip_port(std::uint16_t control_port) {
  return control_port == 65535 ? 1024 : static_cast<std::uint16_t>(control_port + 1);
}

/// IP addresses at which nodes have proved their keys, although the membership list has others; by
/// their names. That is so after DHCP has given one a new address.
using FoundAddresses = std::map<std::string, std::string>;

/// Those at which the node is to be tried, in order.
std::vector<NodeAddress> addresses_of(const Member& member, const FoundAddresses& found);

struct BusMessage {
  std::string from;  ///< the authenticated name of the sender
  Bytes payload;
  std::string address{};  ///< from which it has come, in figures; empty if that is not known
};

/// Messages of one node arrive in the order sent, at most once; those under way when a
/// connection breaks are lost (replies and timeouts are the caller's protocol), and those of a
/// node that has 1024 or 32 MiB unread here (gossip: 128 or 1 MiB). All functions
/// may be called by any thread; none blocks.
class ControlBus {
 public:
  /// Listens at `bind_host` (an IP address) and `port`; port 0 takes any, see `port()`.
  static Result<ControlBus> open(const NodeKeys& keys, std::shared_ptr<const Membership> members,
                                 const std::string& bind_host, std::uint16_t port);
  /// The same between loadd daemons; `port` is gossip_port() of this node's control port.
  static Result<ControlBus> open_gossip(const CurveKeys& gossip,
                                        std::shared_ptr<const Membership> members,
                                        const std::string& bind_host, std::uint16_t port);
  ControlBus(ControlBus&&) noexcept;
  ControlBus& operator=(ControlBus&&) noexcept;
  /// Closes at once, but for messages already handed to a connection (200 ms).
  ~ControlBus();

  /// Queues a message for `node`. Errors: the node is not a member or is revoked; EMSGSIZE;
  /// ENOBUFS if the node does not take what was queued before.
  Status send(const std::string& node, ByteView payload);

  /// The next message, or nothing.
  std::optional<BusMessage> receive();

  /// For poll(2) or an edge-triggered epoll(7): readable while messages wait. Drain `receive`
  /// until it gives nothing.
  int poll_fd() const;

  /// Puts a new list into force. From the return on, nothing of a node that is revoked, or has
  /// got other keys, is received, even if it was sent before; its connections close. (So do all
  /// incoming connections if there is such a node; the others' come back within a second.)
  void set_membership(std::shared_ptr<const Membership> members);

  /// A node that does not answer at its addresses is tried where its last message came from.
  FoundAddresses found() const;
  /// Takes what another bus of this node has found.
  void set_found(FoundAddresses found);

  std::uint16_t port() const;

 private:
  using Plane = bus::Plane;
  class Core;
  static Result<ControlBus> open(const Plane& plane, const CurveKeys& keys,
                                 std::shared_ptr<const Membership> members,
                                 const std::string& bind_host, std::uint16_t port);
  explicit ControlBus(std::unique_ptr<Core> core);

  std::unique_ptr<Core> core_;
};

}  // namespace drover
