#include "tools/mosctl/own_line.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <sys/socket.h>

#include <vector>

#include "common/owned_fd.h"

namespace drover::mosctl {
namespace {

/// The address that packets to the world would bear; empty if there is no such route.
std::string address_towards_the_world() {
  const OwnedFd fd(::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(9);
  ::inet_pton(AF_INET, "192.0.2.1", &address.sin_addr);  // RFC 5737: nobody's; nothing is sent
  socklen_t size = sizeof address;
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  if (::connect(fd.get(), generic, size) < 0 || ::getsockname(fd.get(), generic, &size) < 0)
    return "";
  return text_of(generic);
}

/// The first address of any interface but the loopback; empty if there is none.
std::string address_of_an_interface() {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) < 0) return "";
  std::string found;
  for (const ifaddrs* one = all; one != nullptr && found.empty(); one = one->ifa_next)
    if (one->ifa_addr != nullptr && one->ifa_addr->sa_family == AF_INET &&
        (one->ifa_flags & IFF_UP) && !(one->ifa_flags & IFF_LOOPBACK))
      found = text_of(one->ifa_addr);
  ::freeifaddrs(all);
  return found;
}

/// No name has a colon, or only digits and dots (RFC 1123, 2.1).
bool is_name_or_address(const std::string& host) {
  const bool has_colon = host.find(':') != std::string::npos;
  if (!has_colon && host.find_first_not_of("0123456789.") != std::string::npos)
    return valid_host(host);
  in6_addr ignored{};
  return ::inet_pton(has_colon ? AF_INET6 : AF_INET, host.c_str(), &ignored) == 1;
}

Result<std::vector<std::string>> own_hosts(const Options& options, std::string host) {
  if (options.given("address")) return given_hosts(options);
  const std::string& bound = options.text("bind-address");
  if (bound != "0.0.0.0" && bound != "::") return std::vector{bound};
  if (host.empty()) host = address_towards_the_world();
  if (host.empty()) host = address_of_an_interface();
  if (host.empty()) return refusal("cannot determine this node's address: use --address");
  return std::vector{host};
}

}  // namespace

std::string text_of(const sockaddr* address) {
  char text[INET6_ADDRSTRLEN] = {};
  if (address->sa_family == AF_INET)
    ::inet_ntop(AF_INET, &reinterpret_cast<const sockaddr_in*>(address)->sin_addr, text,
                sizeof text);
  else
    ::inet_ntop(AF_INET6, &reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr, text,
                sizeof text);
  return text;
}

Result<std::vector<std::string>> given_hosts(const Options& options) {
  const std::vector<std::string> hosts = options.names("address");
  for (const std::string& host : hosts)
    if (!is_name_or_address(host)) return invalid_input("--address: " + host + ": invalid address");
  if (hosts.empty() || hosts.size() > kMaxAddresses)
    return invalid_input("--address: no address, or too many");
  return hosts;
}

Result<NodeKeyLine> own_line(const Options& options, const std::string& host) {
  DROVER_TRY(const std::vector<std::string> hosts, own_hosts(options, host));
  DROVER_TRY(const NodeKeys keys, NodeKeys::load_or_create(options.text("state-dir") + "/keys"));
  NodeKeyLine line{options.text("node-name"), keys.public_keys(), options.text("zone"), {}};
  for (const std::string& host : hosts)
    line.addresses.push_back({host, options.port("data-port"), options.port("control-port")});
  return line;
}

}  // namespace drover::mosctl
