// How much memory guests may have: what the node's own work leaves, less a reserve.
//
// There are three lines, one behind the other.
//  1. Once less than the reserve is available, guests are sent home. A guest stands still as soon
//     as its home has recalled it; most of the reserve is what it may grow by until then. Moves to
//     this node fail. One that grows and fits nowhere else is paused until the shortage ends.
//  2. All guests together have a limit, which leaves the node a quarter of the reserve. There the
//     kernel kills one of them, and considers no other process (the kernel's
//     admin-guide/cgroup-v2.rst, "memory.max"). memory.high would slow a guest down instead, but
//     also the program that has to send it home, and version 1 has nothing like it. The kernel
//     chooses the largest, so a smaller one that is about to reach the limit is killed before.
//  3. If it is the node's own work that takes the rest, guests are killed first: their
//     oom_score_adj counts as all of the memory (proc_pid_oom_score_adj(5)).
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

namespace drover {

/// Of a machine, or of the container that the node is. In bytes.
struct NodeMemory {
  std::uint64_t total = 0;
  std::uint64_t available = 0;  ///< with cache that can be dropped

  /// What guests have to leave available.
  std::uint64_t reserve() const;
  bool is_short() const { return available < reserve(); }
  /// For all guests together, who use `used` bytes now. Only while the node is not short.
  std::uint64_t guests_limit(std::uint64_t used) const;
  /// How soon a program that fills memory as fast as it can may have made the node short.
  std::chrono::milliseconds next_check() const;
};

struct GuestMemory {
  std::uint64_t bytes = 0;
  std::uint64_t bytes_before = 0;  ///< up to a second ago
  bool asked = false;              ///< its home has been asked to take it back
  bool refused = false;            ///< and has said that it cannot, or does not answer
  std::uint64_t grown = 0;         ///< since the node became short
  std::uint64_t step = 0;          ///< of that, since the last check

  bool grows() const;
};

/// The indexes of those that are to leave a node which is short: all that grow, for they would use
/// up the reserve while others leave, and the largest, until the reserve will be there again.
std::vector<std::size_t> guests_to_send_home(const NodeMemory& node,
                                             const std::vector<GuestMemory>& guests);

/// The index of the one to kill when all together have only `headroom` bytes left below their
/// limit: of those that still grow, the one that has taken most since the node became short.
/// Nothing if the limit is not near, or if the kernel would choose the same one.
std::optional<std::size_t> guest_to_kill(const NodeMemory& node, std::uint64_t headroom,
                                         const std::vector<GuestMemory>& guests);

}  // namespace drover
