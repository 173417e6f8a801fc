// The TCP ports of a personal node: four in a row, from its data port on.
#pragma once

#include <cstdint>
#include <string>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover::borrow {

/// The data port, the control port and that of gossip.
inline constexpr unsigned kDaemonPorts = 3;
/// Here borrowd tells who asks the fingerprint of the node's keys (routes.h).
inline constexpr unsigned kProbeOffset = kDaemonPorts;
inline constexpr char kAnyAddress[] = "0.0.0.0";
inline constexpr char kLoopback[] = "127.0.0.1";

struct NodePorts {
  std::uint16_t first = 0;
  OwnedFd probes;  ///< listens; other personal nodes leave the ports alone while it does
};

/// Free ones, other than those from `avoided` on: a relay needs the other node's ports here too.
Result<NodePorts> choose_ports(std::uint16_t avoided);

/// Does not wait. A failure to connect shows at the first use.
Result<OwnedFd> begin_to_connect(const std::string& ip, unsigned port);

}  // namespace drover::borrow
