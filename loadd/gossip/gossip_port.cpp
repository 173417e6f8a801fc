#include "loadd/gossip/gossip_port.h"

#include <ctime>
#include <random>

#include "common/clock.h"
#include "common/log.h"
#include "common/net/host_names.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

milliseconds read_clock(clockid_t clock) { return milliseconds(now_ns(clock) / 1'000'000); }

Result<std::shared_ptr<const GossipMembers>> verified(const std::string& file,
                                                      const Ed25519PublicKey& admin) {
  DROVER_TRY(Membership list, Membership::verify(file, admin));
  return std::make_shared<const GossipMembers>(std::make_shared<const Membership>(std::move(list)),
                                               file);
}

}  // namespace

GossipTime GossipPort::now() { return {read_clock(CLOCK_BOOTTIME), read_clock(CLOCK_MONOTONIC)}; }

Result<std::unique_ptr<GossipPort>> GossipPort::open(EventLoop& loop,
                                                     const GossipSettings& settings,
                                                     Identity identity, const std::string& file,
                                                     const Ed25519PublicKey& admin,
                                                     const std::string& bind_host,
                                                     std::uint16_t port, Callbacks callbacks) {
  DROVER_TRY(auto members, verified(file, admin));
  if (!members->find(identity.node)) return denied(identity.node + ": not a member");
  DROVER_TRY(ControlBus bus,
             ControlBus::open_gossip(identity.gossip, members->shared_list(), bind_host, port));
  const int fd = bus.poll_fd();
  std::unique_ptr<GossipPort> opened(new GossipPort(loop, settings, identity, std::move(members),
                                                    admin, std::move(bus), std::move(callbacks)));
  DROVER_TRY(opened->watch_,
             loop.watch(fd, EPOLLIN, [port = opened.get()](std::uint32_t) { port->listen(); }));
  opened->timer_ = loop.after(milliseconds(0), [port = opened.get()] { port->speak(); });
  return opened;
}

GossipPort::GossipPort(EventLoop& loop, const GossipSettings& settings, const Identity& identity,
                       std::shared_ptr<const GossipMembers> members, const Ed25519PublicKey& admin,
                       ControlBus bus, Callbacks callbacks)
    : loop_(loop),
      admin_(admin),
      bus_(std::move(bus)),
      callbacks_(std::move(callbacks)),
      gossip_(settings, identity.node, members,
              std::make_shared<CertifiedSignatures>(members->id(*members->find(identity.node)),
                                                    identity.signing, identity.certificate),
              *this, std::random_device{}()) {}

GossipPort::~GossipPort() { gossip_.leave(now()); }

std::map<std::string, std::string> GossipPort::names_by_address() const {
  std::map<std::string, std::string> names;
  for (const Member& member : gossip_.members().list().members()) {
    if (member.revoked || member.name == gossip_.name()) continue;
    for (const NodeAddress& address : member.addresses) names[address.host] = member.name;
    // The connections to a relay tell nothing of the link behind it.
    const bool may_be_relayed = member.addresses.front().host.ends_with(kRoutedSuffix);
    if (const auto heard = heard_at_.find(member.name);
        heard != heard_at_.end() && !(may_be_relayed && heard->second.starts_with("127.")))
      names[heard->second] = member.name;
  }
  return names;
}

void GossipPort::speak() {
  const GossipTime time = now();
  gossip_.say(callbacks_.measure(), time);
  gossip_.tick(time);
  timer_ =
      loop_.after(std::max(gossip_.due() - now().steady, milliseconds(1)), [this] { speak(); });
}

void GossipPort::listen() {
  while (const auto message = bus_.receive()) {
    heard_at_[message->from] = message->address;
    gossip_.received(message->from, message->payload, now());
  }
  if (!gossip_.fenced() || fence_said_) return;
  fence_said_ = true;
  log_error(
      "another node is using the name {}, or this one was rolled back: it is fenced until its "
      "administrator clears the fence",
      gossip_.name());
}

void GossipPort::send(const std::string& node, GossipMessage message) {
  // What cannot be sent is lost, as the network may lose it.
  if (const Status sent = bus_.send(node, encode_message(message)); !sent)
    log_debug("gossip: {}", sent.error().message());
}

Status GossipPort::set_membership(const std::string& file) {
  DROVER_TRY(auto members, verified(file, admin_));
  const Membership& before = gossip_.members().list();
  if (members->list().cluster() != before.cluster())
    return refusal("membership list: belongs to another cluster");
  if (members->list().digest() == before.digest()) return {};
  if (members->list().serial() <= before.serial())
    return refusal("membership list: not newer than the current one");
  bus_.set_membership(members->shared_list());
  gossip_.set_members(std::move(members));
  return {};
}

void GossipPort::heard_host(const std::string& from, std::uint64_t host) {
  if (callbacks_.heard_host) callbacks_.heard_host(from, host);
}

void GossipPort::newer_membership(std::string file) {
  // Not from within a call of Gossip's.
  timer_ = loop_.after(milliseconds(0), [this, file = std::move(file)] {
    if (const Status set = set_membership(file))
      callbacks_.newer_membership(file);
    else
      log_warn_about("gossip", "gossip: another node's {}", set.error().message());
    speak();
  });
}

}  // namespace drover
