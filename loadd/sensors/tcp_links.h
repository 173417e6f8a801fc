// What the kernel knows of the TCP connections to other nodes: those of moves, tasks and gossip,
// and also those of NFS. See sock_diag(7), and tcp_get_info() in the kernel's
// net/ipv4/tcp.c. It needs no privileges, and Linux 4.10 for the times.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "common/result.h"
#include "loadd/node_vector.h"

namespace drover {

/// The counters are since the connection was opened.
struct TcpConnection {
  std::uint64_t cookie = 0;  ///< unique until the next boot
  std::string peer;          ///< its IP address, in figures
  std::uint64_t acknowledged_bytes = 0;
  std::uint64_t unacknowledged_bytes = 0;  ///< now, sent or not
  /// For so long it had bytes on their way, although the peer had room for more.
  std::chrono::microseconds busy{0};
  std::chrono::microseconds least_round_trip{0};  ///< 0: not known
};

/// The established ones of this network namespace that root or the caller has opened. Any other
/// user could make a link look slow by throttling a connection.
Result<std::vector<TcpConnection>> list_tcp_connections();

class TcpLinks {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// Gives what each link has done since the last call. `nodes` has their names by IP address.
  LinkSamples sample(TimePoint now, std::span<const TcpConnection> connections,
                     const std::map<std::string, std::string>& nodes);

 private:
  std::map<std::uint64_t, TcpConnection> last_;
  TimePoint sampled_;
};

}  // namespace drover
