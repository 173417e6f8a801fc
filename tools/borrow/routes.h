// How this node reaches each other one. The membership list has only names for them, whose meaning
// is this node's own (kRoutedSuffix in common/net/host_names.h): the first of the node's addresses
// that answers a probe, or else a loopback address at which a relay listens in its place.
#pragma once

#include <functional>
#include <list>
#include <map>

#include "common/cluster/identity.h"
#include "common/event_loop.h"
#include "tools/borrow/ports.h"

namespace drover::borrow {

/// Where other nodes may be able to reach this one, at these ports.
std::vector<NodeAddress> own_addresses(std::uint16_t first_port);

class Routes {
 public:
  /// A firewall that drops packets delays the start by this.
  static constexpr std::chrono::milliseconds kProbePatience{500};

  struct Handlers {
    /// A daemon has connected to the relay's address for that port of `node`.
    std::function<void(OwnedFd socket, const std::string& node, unsigned offset)> carry;
    /// No probe is under way any more.
    std::function<void()> settled;
  };

  /// `directory` gets a file for each route.
  Routes(EventLoop& loop, std::string directory, Handlers handlers);

  /// Answers the probes of other nodes from now on.
  Status serve(OwnedFd listener, const NodePublicKeys& own);
  void add(const NodeKeyLine& node);
  void remove(const std::string& node) { routes_.erase(node); }
  bool is_settled() const;
  bool is_relayed(const std::string& node) const;
  Result<OwnedFd> connect(const std::string& node, unsigned offset) const;

 private:
  struct Socket {
    OwnedFd fd;
    EventLoop::Hold watch;
  };
  struct Route {
    std::uint16_t first_port = 0;
    std::string ip;  // empty until it is known
    std::list<Socket> probes, listeners;
    EventLoop::Hold timeout;
  };

  void probe(const NodeKeyLine& node, const std::string& ip);
  void use_relay(const std::string& node);
  void settle(const std::string& node, const std::string& ip);

  EventLoop& loop_;
  std::string directory_;
  Handlers handlers_;
  Socket answering_;
  std::uint32_t last_relay_address_;
  std::map<std::string, Route> routes_;
};

}  // namespace drover::borrow
