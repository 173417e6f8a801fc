// The IP addresses of a node that the membership list has by name.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/result.h"

namespace drover {

/// In figures, in the order in which to try them; at least one.
using IpAddresses = std::vector<std::string>;

/// The nodes of a personal cluster are listed with this after their names (RFC 6761, 6.4). Each
/// node has its own address for another, in a file of that name (tools/borrow/routes.h).
inline constexpr char kRoutedSuffix[] = ".borrowed.invalid";
/// Names the directory of those files.
inline constexpr char kRoutesVariable[] = "DROVER_ROUTES";

/// All addresses of `host`, a name or an address. Those of IPv4 come first, unlike in
/// getaddrinfo(3): nodes listen only there unless bind-address says otherwise. May wait for a name
/// server for many seconds. Error: kUnreachable.
Result<IpAddresses> resolve_host(const std::string& host);

/// Resolves names for a thread that must not wait. Each lookup has a thread of its own, so that a
/// slow name holds up no other. The last answer is used while the next is awaited, and when that
/// fails: a node is trusted by its keys, so an address that is out of date does no harm.
class HostNames {
 public:
  using Resolver = std::function<Result<IpAddresses>(const std::string& host)>;
  /// A name is not looked up again sooner than this after an answer.
  static constexpr std::chrono::milliseconds kFresh{1000};

  explicit HostNames(Resolver resolver = resolve_host, std::chrono::milliseconds fresh = kFresh);

  /// What is known of `host` now; starts a lookup if one is due. Nothing if there is no address
  /// yet and a lookup is under way: ask again when poll_fd() is readable.
  std::optional<Result<IpAddresses>> find(const std::string& host);
  /// The node has answered at `ip`, which from now on comes first if `host` has it.
  void prefer(const std::string& host, const std::string& ip);

  /// Readable from the end of a lookup until clear_poll_fd().
  int poll_fd() const;
  void clear_poll_fd();

 private:
  struct Name;
  struct State;
  void start_lookup(const std::string& host, Name& name);

  std::shared_ptr<State> state_;  // a lookup cannot be cut short, and may outlive this
};

}  // namespace drover
