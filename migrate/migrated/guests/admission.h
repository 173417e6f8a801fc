// Whether a body may come here: what this machine is, and the rules.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/cluster/membership.h"
#include "common/cpu/profile.h"
#include "common/result.h"
#include "migrate/migrated/guests/guest_memory.h"
#include "migrate/migrated/peer.pb.h"

namespace drover {

/// This machine as a body sees it. Read once: it does not change while the system is up.
peer::Machine own_machine();

/// This node's rules for guests, and how things stand here now.
struct HostPolicy {
  std::vector<std::string> guest_zones;
  bool block = false;
  std::size_t max_guests = 0;
  std::size_t max_guests_per_user = 0;
  CpuProfile cpu = CpuProfile::own(/*allows_narrower=*/false);
  bool accept_tasks = true;
  bool is_paused = false;  ///< only mosctl pause or guest-hours has set `block`
};
struct HostState {
  std::size_t guests = 0;
  std::size_t guests_of_user = 0;           ///< of the body's: (home node, uid)
  std::uint64_t available_memory = 0;       ///< bytes
  std::uint64_t memory_reserve = 64 << 20;  ///< of these, what has to be left (guest_memory.h)
  std::int64_t pid_max = 0;
  bool time_namespaces = true;  ///< see has_time_namespaces
  bool fuse = true;             ///< see has_fuse
};
/// Reads the facts below /proc; the numbers of guests and `fuse` are the caller's to fill in.
Result<HostState> read_host_state(const NodeMemory& memory);
/// By /proc/meminfo, and by the limit of the group `top_cgroup` (top_memory_cgroup), if it has one.
/// A personal node goes by all the groups that it is in.
NodeMemory read_node_memory(const std::string& top_cgroup);

/// Whether this kernel has them (time_namespaces(7)). Without, a guest's monotonic clock would
/// jump, so none is taken. User Mode Linux 6.12 has none.
bool has_time_namespaces();
/// Whether /dev/fuse can be opened, which also loads its module. Tasks see their files through it.
bool has_fuse();

/// Takes the body in, or says why not: "does not take guests" and the like, to be read after
/// the node's name. `from` is the home node as the membership list has it.
Status admit_body(const peer::PrepareBody& body, const Member& from, const HostPolicy& policy,
                  const HostState& state, const peer::Machine& own);

/// How a body that has been admitted copes with this node's CPU.
struct CpuHosting {
  bool lacks_instructions = false;  ///< of home's
  bool answers_as_home = false;     ///< CPUID
  bool shows_own_cpu = false;       ///< which is another one
};
CpuHosting cpu_hosting(const peer::Machine& home, const peer::Machine& own,
                       const HostPolicy& policy);

/// How far two wall clocks differ at the least, if the peer answered with `theirs` somewhere
/// between `asked` and `answered` by ours.
std::chrono::nanoseconds least_clock_skew(std::chrono::nanoseconds asked,
                                          std::chrono::nanoseconds theirs,
                                          std::chrono::nanoseconds answered);
/// Beyond it programs would see times jump when they move.
inline constexpr std::chrono::milliseconds kMostClockSkew{500};

/// CLOCK_REALTIME.
std::chrono::nanoseconds wall_clock();

}  // namespace drover
