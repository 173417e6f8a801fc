#include "common/net/bus_sender.h"

#include <algorithm>
#include <utility>

#include "common/log.h"

namespace drover::bus {

bool Sender::send_queued() {
  const auto now = Clock::now();
  drop_expired(now);
  close_idle(now);
  std::vector<std::string> waiting;
  std::shared_ptr<const Membership> members;
  {
    const std::lock_guard lock(shared_.mutex);
    members = shared_.members;
    for (const auto& [node, queue] : shared_.outgoing) waiting.push_back(node);
  }
  for (auto& [node, peer] : dialled_) {
    if (std::binary_search(waiting.begin(), waiting.end(), node)) continue;
    // Its queue may have expired.
    peer.stuck_since = {};
    while (peer.attempts.size() > 1) peer.attempts.pop_front();
  }
  bool stuck = false;
  for (const std::string& node : waiting) {
    const Member* member = members->active(node);
    if (member == nullptr) continue;
    Dialled& peer = dialled_[node];
    tend(peer, *member, now);
    flush(node, peer);
    stuck |= peer.stuck_since != Clock::time_point{};
  }
  return stuck;
}

void Sender::heard_from(const std::string& node, std::string_view ip) {
  constexpr std::string_view kMappedIpv4 = "::ffff:";
  if (ip.starts_with(kMappedIpv4)) ip.remove_prefix(kMappedIpv4.size());
  heard_from_[node] = ip;
}

void Sender::disconnect(const std::string& node) {
  if (const auto peer = dialled_.extract(node))
    for (Attempt& attempt : peer.mapped().attempts) attempt.socket.set(zmq::sockopt::linger, 0);
}

void Sender::add_poll_items(std::vector<zmq::pollitem_t>& items) {
  items.push_back({nullptr, names_.poll_fd(), ZMQ_POLLIN, 0});
  // Idle connections are polled too: a socket that nobody looks at does not reconnect.
  for (auto& [node, peer] : dialled_) {
    const short sending = peer.stuck_since == Clock::time_point{} ? 0 : ZMQ_POLLOUT;
    for (Attempt& attempt : peer.attempts)
      items.push_back({attempt.socket.handle(), 0, static_cast<short>(ZMQ_POLLIN | sending), 0});
  }
}

void Sender::on_polled(std::span<const zmq::pollitem_t> items) {
  if (items[0].revents) names_.clear_poll_fd();
  auto item = items.begin() + 1;
  // Nobody has anything to say on these connections: who does loses it.
  for (auto& [node, peer] : dialled_)
    for (auto attempt = peer.attempts.begin(); attempt != peer.attempts.end(); ++item)
      attempt = (item->revents & ZMQ_POLLIN) != 0 ? peer.attempts.erase(attempt) : attempt + 1;
}

void Sender::drop_expired(Clock::time_point now) {
  std::map<std::string, std::size_t> dropped;
  {
    const std::lock_guard lock(shared_.mutex);
    for (auto entry = shared_.outgoing.begin(); entry != shared_.outgoing.end();) {
      Queue& queue = entry->second;
      for (; !queue.items.empty() && now - queue.items.front().since > plane_.message_life;
           queue.pop())
        dropped[entry->first] += 1;
      entry = queue.items.empty() ? shared_.outgoing.erase(entry) : std::next(entry);
    }
  }
  if (!plane_.says_losses) return;
  for (const auto& [node, count] : dropped)
    log_warn("{}: {}: unreachable, dropped {} message(s)", plane_.name, node, count);
}

void Sender::close_idle(Clock::time_point now) {
  if (plane_.idle == plane_.idle.zero()) return;
  std::erase_if(dialled_,
                [&](const auto& entry) { return now - entry.second.last_used > plane_.idle; });
}

/// Connects if need be, and also tries the node's next address, or its only one again, if the queue
/// has been stuck: a connection refused by CURVE is never retried by ZeroMQ itself.
void Sender::tend(Dialled& peer, const Member& member, Clock::time_point now) {
  if (peer.stuck_since == Clock::time_point{}) peer.stuck_since = now;
  peer.last_used = now;
  const std::string found_at = found()[member.name];
  const bool has_moved = std::exchange(peer.found_at, found_at) != found_at && !found_at.empty() &&
                         (peer.attempts.empty() || found_at != peer.attempts.back().endpoint.ip);
  if (has_moved) peer.next_address = 0;
  if (has_moved || peer.key != member.keys.*plane_.key) peer.attempts.clear();
  const auto stuck = now - peer.stuck_since;
  if (!peer.attempts.empty() && stuck < kBetweenAttempts) return;
  const auto endpoints = endpoints_of(member, /*keeps_order=*/stuck < kBetweenAttempts);
  if (endpoints.empty()) return;
  if (peer.attempts.size() == kMostAttempts) peer.attempts.pop_front();
  dial(peer, member, endpoints[peer.next_address++ % endpoints.size()]);
  peer.stuck_since = now;
}

/// Those that are known by now. `keeps_order`: none that come after a name still being looked up.
std::vector<BusEndpoint> Sender::endpoints_of(const Member& member, bool keeps_order) {
  std::vector<BusEndpoint> endpoints;
  for (const NodeAddress& address : member.addresses) {
    const auto ips = names_.find(address.host);
    if (!ips && keeps_order) return endpoints;
    if (!ips || !*ips) continue;
    for (const std::string& ip : **ips)
      endpoints.push_back(
          {address.host, ip, plane_.port(address.control_port), ip == (*ips)->front()});
  }
  const auto add_unlisted = [&](const std::map<std::string, std::string>& ips, bool is_first) {
    const auto ip = ips.find(member.name);
    if (ip == ips.end() || std::ranges::count(endpoints, ip->second, &BusEndpoint::ip) > 0) return;
    endpoints.insert(is_first ? endpoints.begin() : endpoints.end(),
                     {ip->second, ip->second, plane_.port(member.addresses.front().control_port),
                      is_first, false});
  };
  add_unlisted(found(), true);
  add_unlisted(heard_from_, false);
  return endpoints;
}

void Sender::dial(Dialled& peer, const Member& member, const BusEndpoint& endpoint) {
  zmq::socket_t socket(context_, zmq::socket_type::dealer);
  plane_.set_common(socket);
  socket.set(zmq::sockopt::linger, kLingerMs);
  // Messages wait in our own queue until the handshake is done, and so can expire there.
  socket.set(zmq::sockopt::immediate, true);
  socket.set(zmq::sockopt::connect_timeout, 3000);
  socket.set(zmq::sockopt::reconnect_ivl, 100);
  socket.set(zmq::sockopt::reconnect_ivl_max, 1000);
  socket.set(zmq::sockopt::curve_serverkey, zmq_view(member.keys.*plane_.key));
  socket.set(zmq::sockopt::curve_publickey, zmq_view(keys_.public_key()));
  socket.set(zmq::sockopt::curve_secretkey, zmq_view(keys_.secret()));
  socket.connect(endpoint.text());
  peer.key = member.keys.*plane_.key;
  peer.attempts.push_back({std::move(socket), endpoint});
}

void Sender::flush(const std::string& node, Dialled& peer) {
  const std::lock_guard lock(shared_.mutex);
  if (shared_.distrusted.count(node)) return;
  const auto found = shared_.outgoing.find(node);
  if (found == shared_.outgoing.end()) return;
  Queue& queue = found->second;
  for (; !queue.items.empty(); queue.pop()) {
    if (!hand_over(peer, queue.items.front().payload)) break;
    BusEndpoint& endpoint = peer.attempts.front().endpoint;
    if (endpoint.is_listed)
      shared_.found.erase(node);
    else
      shared_.found[node] = endpoint.ip;
    if (!std::exchange(endpoint.first_of_host, true) && endpoint.is_listed)
      names_.prefer(endpoint.host, endpoint.ip);
    peer.stuck_since = Clock::now();
  }
  if (!queue.items.empty()) return;
  peer.stuck_since = {};
  shared_.outgoing.erase(found);
}

/// Leaves only the attempt that takes it: two connections would not keep the order of messages.
bool Sender::hand_over(Dialled& peer, ByteView message) {
  const auto winner = std::ranges::find_if(peer.attempts, [&](Attempt& attempt) {
    return attempt.socket.send(zmq_view(message), zmq::send_flags::dontwait).has_value();
  });
  if (winner == peer.attempts.end()) return false;
  std::iter_swap(peer.attempts.begin(), winner);
  for (; peer.attempts.size() > 1; peer.attempts.pop_back())
    peer.attempts.back().socket.set(zmq::sockopt::linger, 0);
  return true;
}

FoundAddresses Sender::found() const {
  const std::lock_guard lock(shared_.mutex);
  return shared_.found;
}

}  // namespace drover::bus
