// Gossip on the real network: the class that speaks the protocol, with a bus, clocks and the
// daemon's event loop.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "common/cluster/loadd_certificate.h"
#include "common/event_loop.h"
#include "common/net/control_bus.h"
#include "loadd/gossip/gossip.h"

namespace drover {

class GossipPort final : private GossipOutside {
 public:
  struct Identity {
    std::string node;
    CurveKeys gossip;              ///< by which connections are made
    Ed25519Key signing;            ///< of this life of loadd
    LoaddCertificate certificate;  ///< migrated's, for `signing`
  };
  struct Callbacks {
    /// What this node has to say about itself: called once a period.
    std::function<NodeVector()> measure;
    /// A newer list has come from another node, has been verified and is in force here: its text,
    /// for migrated.
    std::function<void(const std::string& file)> newer_membership;
    /// As in GossipOutside; optional.
    std::function<void(const std::string& from, std::uint64_t host)> heard_host{};
  };

  /// Listens at `bind_host` and `port` (gossip_port() of this node's control port) and begins to
  /// talk. `file` is the text of the membership file, signed by `admin`.
  static Result<std::unique_ptr<GossipPort>> open(EventLoop& loop, const GossipSettings& settings,
                                                  Identity identity, const std::string& file,
                                                  const Ed25519PublicKey& admin,
                                                  const std::string& bind_host, std::uint16_t port,
                                                  Callbacks callbacks);
  /// Says goodbye and closes.
  ~GossipPort() override;
  GossipPort(const GossipPort&) = delete;
  GossipPort& operator=(const GossipPort&) = delete;

  /// Puts the list of another text into force, if it is not already. Errors: it is not the
  /// administrator's, of another cluster, or no newer than the one in force.
  Status set_membership(const std::string& file);
  FoundAddresses found_addresses() const { return bus_.found(); }
  /// The names of the other nodes, by the IP addresses that they are listed with or heard from.
  std::map<std::string, std::string> names_by_address() const;

  std::vector<KnownNode> nodes() const { return gossip_.nodes(now()); }
  const Gossip& gossip() const { return gossip_; }
  /// `node` is known to be up: it is talked to first.
  void meet(const std::string& node) { gossip_.meet(node); }
  void tell_host(const std::string& node, std::uint64_t host) {
    gossip_.tell_host(node, host, now());
  }
  static GossipTime now();

 private:
  GossipPort(EventLoop& loop, const GossipSettings& settings, const Identity& identity,
             std::shared_ptr<const GossipMembers> members, const Ed25519PublicKey& admin,
             ControlBus bus, Callbacks callbacks);

  void send(const std::string& node, GossipMessage message) override;
  void newer_membership(std::string file) override;
  void heard_host(const std::string& from, std::uint64_t host) override;
  void speak();
  void listen();

  EventLoop& loop_;
  Ed25519PublicKey admin_;
  ControlBus bus_;
  Callbacks callbacks_;
  Gossip gossip_;
  std::map<std::string, std::string> heard_at_;  // addresses, by name
  bool fence_said_ = false;
  EventLoop::Hold timer_;
  EventLoop::Hold watch_;
};

}  // namespace drover
