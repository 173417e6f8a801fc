#include "tools/borrow/routes.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>

#include <array>
#include <random>

#include "common/log.h"
#include "common/net/tcp_socket.h"
#include "common/personal_files.h"
#include "common/text.h"
#include "tools/borrow/slot.h"

namespace drover::borrow {
namespace {

std::string ipv4_text(in_addr address) {
  std::array<char, INET_ADDRSTRLEN> text{};
  return ::inet_ntop(AF_INET, &address, text.data(), text.size());
}

OwnedFd accept_from(const OwnedFd& listener) {
  return OwnedFd(::accept4(listener.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
}

}  // namespace

std::vector<NodeAddress> own_addresses(std::uint16_t first_port) {
  constexpr std::size_t kServerAddress = 2;  // ssh(1), "ENVIRONMENT"
  std::vector<std::string> ips;
  if (const auto login = split_words(variable("SSH_CONNECTION"));
      login.size() > kServerAddress && !login[kServerAddress].contains(':'))
    ips.push_back(login[kServerAddress]);
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) == 0) {
    for (const ifaddrs* one = all; one != nullptr; one = one->ifa_next)
      if (one->ifa_addr != nullptr && one->ifa_addr->sa_family == AF_INET &&
          (one->ifa_flags & IFF_UP) != 0 && (one->ifa_flags & IFF_LOOPBACK) == 0)
        ips.push_back(ipv4_text(reinterpret_cast<const sockaddr_in*>(one->ifa_addr)->sin_addr));
    ::freeifaddrs(all);
  }
  ips.resize(std::min(ips.size(), kMaxAddresses - 1));
  ips.emplace_back(kLoopback);
  std::vector<NodeAddress> addresses;
  for (const std::string& ip : ips)
    if (!std::ranges::contains(addresses, ip, &NodeAddress::host))
      addresses.push_back({ip, first_port, static_cast<std::uint16_t>(first_port + 1)});
  return addresses;
}

// All of 127.0.0.0/8 is the loopback device's. Other clusters on this machine take other parts.
Routes::Routes(EventLoop& loop, std::string directory, Handlers handlers)
    : loop_(loop),
      directory_(std::move(directory)),
      handlers_(std::move(handlers)),
      last_relay_address_(IN_LOOPBACKNET << 24 | (1 + std::random_device()() % 200) << 16) {}

Status Routes::serve(OwnedFd listener, const NodePublicKeys& own) {
  answering_.fd = std::move(listener);
  DROVER_TRY(answering_.watch,
             loop_.watch(answering_.fd.get(), EPOLLIN, [this, answer = fingerprint(own)](auto) {
               ::send(accept_from(answering_.fd).get(), answer.data(), answer.size(), MSG_NOSIGNAL);
             }));
  return {};
}

void Routes::add(const NodeKeyLine& node) {
  routes_.erase(node.name);
  Route& route = routes_[node.name];
  route.first_port = node.addresses.front().data_port;
  for (const NodeAddress& address : node.addresses) probe(node, address.host);
  route.timeout = loop_.after(route.probes.empty() ? std::chrono::milliseconds(0) : kProbePatience,
                              [this, name = node.name] { use_relay(name); });
}

bool Routes::is_settled() const {
  return std::ranges::none_of(routes_, [](const auto& one) { return one.second.ip.empty(); });
}

bool Routes::is_relayed(const std::string& node) const {
  const auto route = routes_.find(node);
  return route != routes_.end() && !route->second.listeners.empty();
}

Result<OwnedFd> Routes::connect(const std::string& node, unsigned offset) const {
  const auto route = routes_.find(node);
  if (route == routes_.end()) return unreachable(node + ": not a member");
  return begin_to_connect(route->second.ip, route->second.first_port + offset);
}

/// Private addresses are reused in many networks, so an answer counts only if it is the node's.
void Routes::probe(const NodeKeyLine& node, const std::string& ip) {
  std::list<Socket>& probes = routes_.at(node.name).probes;
  auto socket = begin_to_connect(ip, node.addresses.front().data_port + kProbeOffset);
  if (!socket) return;
  const auto probe = probes.emplace(probes.end(), *std::move(socket), EventLoop::Hold());
  auto watch = loop_.watch(probe->fd.get(), EPOLLIN, [=, this, &probes](auto) {
    std::string answer = fingerprint(node.keys) + ' ';
    answer.resize(std::max<ssize_t>(::read(probe->fd.get(), answer.data(), answer.size()), 0));
    probes.erase(probe);
    if (answer == fingerprint(node.keys)) return settle(node.name, ip);
    if (probes.empty()) use_relay(node.name);
  });
  if (watch) probe->watch = *std::move(watch);
}

void Routes::use_relay(const std::string& node) {
  Route& route = routes_.at(node);
  const std::string ip = ipv4_text({htonl(++last_relay_address_)});
  for (unsigned offset = 0; offset < kDaemonPorts; ++offset) {
    auto listener = tcp_listen(ip, static_cast<std::uint16_t>(route.first_port + offset), "relay");
    if (!listener) {
      log_warn("{} cannot be reached: {}", node, listener.error().message());
      break;
    }
    Socket& socket = route.listeners.emplace_back(*std::move(listener), EventLoop::Hold());
    auto watch = loop_.watch(socket.fd.get(), EPOLLIN, [=, this, &socket](auto) {
      if (OwnedFd accepted = accept_from(socket.fd))
        handlers_.carry(std::move(accepted), node, offset);
    });
    if (watch) socket.watch = *std::move(watch);
  }
  settle(node, ip);
}

void Routes::settle(const std::string& node, const std::string& ip) {
  Route& route = routes_.at(node);
  route.ip = ip;
  route.probes.clear();
  route.timeout.reset();
  log_info("{} is at {}{}", node, ip, is_relayed(node) ? ", a relay" : "");
  if (const Status written = replace_file(directory_ + "/" + node, ip); !written)
    log_warn("{}", written.error().message());
  if (is_settled()) handlers_.settled();
}

}  // namespace drover::borrow
