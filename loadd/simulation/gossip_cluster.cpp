#include "loadd/simulation/gossip_cluster.h"

#include <algorithm>
#include <cstring>
#include <nlohmann/json.hpp>

#include "common/base64.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

constexpr std::size_t kWheel = 1 << 14;  // no event is further ahead, in milliseconds

std::uint64_t mixed(std::uint64_t x) {  // the finalizer of splitmix64
  x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9U;
  x = (x ^ (x >> 27)) * 0x94d049bb133111ebU;
  return x ^ (x >> 31);
}

/// In place of curves, for which thousands of nodes on one machine have no time: a sum that tells
/// vectors of different nodes and lives apart.
class CheapSignatures final : public VectorSignatures {
 public:
  CheapSignatures(GossipId id, std::uint64_t incarnation) : id_(id), incarnation_(incarnation) {}

  std::uint64_t incarnation() const override { return incarnation_; }
  Result<Ed25519Signature> sign(ByteView /*body*/) override { return sum(id_, incarnation_); }
  VectorCheck check(GossipId id, const SaidVector& said) override {
    return said.signature == sum(id, said.incarnation) ? VectorCheck::kGood : VectorCheck::kForged;
  }
  CertificateCheck learn(const Member& /*member*/,
                         const LoaddCertificate& /*certificate*/) override {
    return CertificateCheck::kKnown;
  }
  std::vector<LoaddCertificate> certificates(GossipId /*id*/) override { return {}; }
  void forget(GossipId /*id*/) override {}

 private:
  static Ed25519Signature sum(GossipId id, std::uint64_t incarnation) {
    Ed25519Signature signature{};
    const std::uint64_t value = mixed(id ^ mixed(incarnation));
    std::memcpy(signature.data(), &value, sizeof value);
    return signature;
  }

  GossipId id_;
  std::uint64_t incarnation_;
};

std::string node_name(std::size_t node) { return "n" + std::to_string(node + 1); }

std::shared_ptr<const GossipMembers> make_members(std::size_t nodes, std::mt19937_64& random) {
  const auto key = [&] {
    std::array<std::uint64_t, 4> words{};
    for (std::uint64_t& word : words) word = random();
    return base64_encode(std::as_bytes(std::span(words)));
  };
  nlohmann::json members = nlohmann::json::array();
  for (std::size_t i = 0; i < nodes; ++i)
    members.push_back({{"name", node_name(i)},
                       {"identity", key()},
                       {"control", key()},
                       {"gossip", key()},
                       {"zone", "lab"},
                       {"addresses", {{{"host", "sim"}, {"data_port", 1}, {"control_port", 2}}}},
                       {"revoked", false}});
  const nlohmann::json list = {
      {"cluster", std::string(32, '0')}, {"serial", 1}, {"members", std::move(members)}};
  auto parsed = Membership::parse(list.dump());
  if (!parsed) throw std::logic_error(parsed.error().message());
  return std::make_shared<const GossipMembers>(
      std::make_shared<const Membership>(*std::move(parsed)), std::string());
}

}  // namespace

GossipCluster::GossipCluster(std::size_t nodes, const GossipSettings& settings,
                             const SimulatedNetwork& network, std::uint64_t seed)
    : settings_(settings),
      network_(network),
      random_(seed),
      members_(make_members(nodes, random_)),
      nodes_(nodes),
      wheel_(kWheel) {
  for (std::size_t i = 0; i < nodes; ++i) {
    Node& node = nodes_[i];
    node.cluster = this;
    node.number = static_cast<std::uint32_t>(i);
    // Clocks of different machines have nothing in common.
    node.boot_offset = milliseconds(random_() % 1'000'000'000);
    node.steady_offset = milliseconds(random_() % 1'000'000'000);
  }
}

GossipCluster::~GossipCluster() = default;

std::string GossipCluster::name(std::size_t node) const { return node_name(node); }

GossipTime GossipCluster::clocks(std::size_t node) const {
  return {now_ + nodes_[node].boot_offset, now_ + nodes_[node].steady_offset};
}

std::vector<KnownNode> GossipCluster::freshest(std::size_t node, std::size_t most) const {
  return nodes_[node].gossip->freshest(most, clocks(node));
}

NodeVector GossipCluster::measure(std::size_t /*node*/) {
  NodeVector vector;
  vector.load.cpus = 4;
  vector.load.total_bytes = vector.load.free_bytes = std::uint64_t{16} << 30;
  vector.machine.kernel = "6.1.0-28-amd64";
  static const CpuProfile cpu{CpuFeatures("sse2 fsgsbase_enabled")};  // as long as a real one
  vector.machine.cpu = cpu;
  return vector;
}

void GossipCluster::start_all() {
  for (const Node& node : nodes_) start(node.number);
}

void GossipCluster::start(std::size_t number) {
  Node& node = nodes_[number];
  node.life += 1;
  node.paused_until = {};
  node.held_up.clear();
  node.gossip = std::make_unique<Gossip>(
      settings_, node_name(number), members_,
      std::make_shared<CheapSignatures>(members_->id(node.number), node.life), node, random_());
  call(node, now_ + milliseconds(random_() % static_cast<std::uint64_t>(settings_.period.count())));
}

void GossipCluster::kill(std::size_t node) { nodes_[node].gossip.reset(); }

void GossipCluster::pause(std::size_t node, Time length) {
  nodes_[node].paused_until = now_ + length;
  call(nodes_[node], now_ + length);
}

void GossipCluster::call(Node& node, Time when) {
  post(when, {node.number, node.number, ++node.call, nullptr});
}

void GossipCluster::post(Time when, Event event) {
  const Time latest = now_ + milliseconds(kWheel - 1);
  const Time at = std::clamp(when, now_ + milliseconds(1), latest);
  wheel_[static_cast<std::size_t>(at.count()) % kWheel].push_back(std::move(event));
}

void GossipCluster::run_until(Time time) {
  while (now_ < time) {
    now_ += milliseconds(1);
    std::vector<Event> events;
    events.swap(wheel_[static_cast<std::size_t>(now_.count()) % kWheel]);
    for (Event& event : events) happen(event);
  }
}

void GossipCluster::happen(Event& event) {
  Node& node = nodes_[event.to];
  if (!node.gossip) return;
  if (node.paused_until > now_) {
    if (event.message) node.held_up.push_back(std::move(event));
    return;
  }
  if (!event.message) {
    if (event.call == node.call) wake(node);
    return;
  }
  node.gossip->received(node_name(event.from), *event.message, clocks(event.to));
}

void GossipCluster::wake(Node& node) {
  for (const Event& event : std::exchange(node.held_up, {}))
    node.gossip->received(node_name(event.from), *event.message, clocks(node.number));
  const GossipTime time = clocks(node.number);
  if (time.steady >= node.gossip->due()) {
    node.gossip->say(measure(node.number), time);
    node.gossip->tick(time);
    act(node.number);
  }
  call(node, now_ + (node.gossip->due() - time.steady));
}

void GossipCluster::Node::send(const std::string& node, GossipMessage message) {
  cluster->carry(*this, node, std::move(message));
}

void GossipCluster::carry(Node& from, const std::string& to, GossipMessage message) {
  const MemberIndex target = *members_->find(to);
  messages_ += 1;
  from.bytes += encoded_size(message);
  if (nodes_[target].side != from.side) return;
  if (network_.loss > 0 && std::uniform_real_distribution<>()(random_) < network_.loss) return;
  const auto least = static_cast<std::uint64_t>(network_.latency.count());
  post(now_ + milliseconds(least + random_() % (2 * least + 1)),
       {target, from.number, 0, std::make_unique<GossipMessage>(std::move(message))});
}

GossipCluster::Traffic GossipCluster::take_traffic() {
  Traffic traffic;
  traffic.messages = std::exchange(messages_, 0);
  for (Node& node : nodes_) {
    const std::uint64_t bytes = std::exchange(node.bytes, 0);
    traffic.bytes += bytes;
    traffic.most_bytes = std::max(traffic.most_bytes, bytes);
  }
  return traffic;
}

}  // namespace drover
