// What a node says about itself, and what another makes of it: the words that sensors, gossip,
// placement and tools share.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "common/cpu/profile.h"
#include "common/local/states.h"
#include "common/protocol.h"

namespace drover {

/// The machine that a node runs on, as far as it can tell.
enum class Virtualization : std::uint8_t {
  kNone,
  kXenDom0,
  kXenPv,
  kXenPvh,
  kKvm,
  kQemu,
  kVmware,
  kUml,
  kContainer,
  kOther,  ///< what a node makes of later ones that it does not know
  kHyperV,
};
std::string_view virtualization_name(Virtualization kind);

/// A node has at most so many, whatever it says: one that lies cannot draw every job.
inline constexpr double kMostCpus = 4095;

/// That of the option guest-weight.
inline constexpr std::uint32_t kDefaultGuestWeight = 10;
/// What guests get of a CPU that their node's own work, whose weight is 100, wants whole.
constexpr double guest_share(std::uint32_t weight) { return weight / (weight + 100.0); }

/// What the sensors of a node measure (loadd/sensors).
struct Load {
  double cpus = 0;                ///< that may be used: a quota bounds them
  double speed = 1;               ///< of one of them; 1 is a fixed reference machine
  double runnable = 0;            ///< threads that run or wait for a CPU, averaged over a second
  double guests = 0;              ///< of these, those of guests
  double pressure_cpu = 0;        ///< PSI `some`, share of the last seconds, 0 to 1
  double pressure_memory = 0;     ///< the same
  double steal = 0;               ///< share of the CPU time that the host took, 0 to 1
  std::uint64_t free_bytes = 0;   ///< that could be had without swapping
  std::uint64_t total_bytes = 0;  ///< a limit bounds it
  double swapping = 0;            ///< pages a second in and out
  double slow_cpus = 0;           ///< of `cpus`: second threads of cores, and efficiency cores
  double slow_worth = 0;          ///< what each of these adds to the speed, 0 to 1
  double owner_cpus = 0;  ///< that its own work has used; other nodes are not told, and have 0
};

/// What mosrun -c and -m reserve.
struct Resources {
  double cpus = 0;
  double bytes = 0;

  bool is_empty() const { return cpus == 0 && bytes == 0; }
  Resources& operator+=(const Resources& other) {
    cpus += other.cpus;
    bytes += other.bytes;
    return *this;
  }
  Resources beyond(const Resources& other) const {
    return {std::max(0.0, cpus - other.cpus), std::max(0.0, bytes - other.bytes)};
  }
};

/// What the link from this node to another has done in one period.
struct LinkSample {
  double bytes_per_second = 0;  ///< that have arrived there
  bool is_full = false;         ///< it would have carried more if it could
  double round_trip = 0;        ///< the least, in seconds; 0 if it is not known
};
/// By the other node's name.
using LinkSamples = std::map<std::string, LinkSample>;

/// Of a physical host's name or a VM's UUID; 0 if that is empty.
std::uint64_t id_of_name(std::string_view name);

/// Three bits for a zone's name, so that a set of zones fits into a word (a Bloom filter). One
/// whose bits are not all there is certainly not in the set.
std::uint32_t zone_bits(std::string_view zone);

/// What does not change while a node is up, unless it is a VM that migrates.
struct Machine {
  Virtualization virtualization = Virtualization::kNone;
  std::uint64_t physical_host = 0;  ///< equal on virtual machines of one host; 0: not known
  std::uint64_t cpu_features = 0;   ///< digest: equal if the CPUs offer programs the same
  std::string kernel;               ///< uname -r, cut to 32 bytes
  CpuProfile cpu{};                 ///< as its migrated has it
  std::uint64_t vm = 0;             ///< of its UUID as a VM; 0: none is known
};

/// One node's word about itself. Under 250 bytes as a signed message.
struct NodeVector {
  std::string node;
  std::uint64_t incarnation = 0;  ///< of this life of the node's loadd; given out by migrated
  std::uint64_t sequence = 0;     ///< grows by one with every vector of a life
  Load load;
  Machine machine;
  std::uint32_t guests = 0;         ///< bodies of other nodes' processes here
  std::uint32_t jobs_away = 0;      ///< own jobs that run elsewhere
  std::uint32_t waiting = 0;        ///< users of this node with jobs in its queue
  std::uint32_t least_running = 0;  ///< of these users: the fewest queued jobs that run for one
  bool stay = false;
  bool block = false;
  bool draining = false;
  std::uint32_t protocol = kProtocol;
  std::uint32_t guest_weight = kDefaultGuestWeight;
  std::string version{};  ///< of its loadd, cut to 16 bytes
  // Each of these is 0 or false if it is not known.
  std::uint32_t build = 0;
  std::int64_t clock_ms = 0;      ///< its wall clock
  std::uint32_t guest_zones = 0;  ///< the zone_bits of all that it accepts
  bool is_full = false;           ///< it has max-guests
  bool has_unfit_kernel = false;  ///< this and the next say why it has `block`
  bool lacks_migrated = false;
  bool is_paused = false;        ///< by its owner; its guests are to leave, but not its VMs
  std::uint32_t guest_cpus = 0;  ///< the most that guests may use; 0: all
  Resources reserved{};          ///< by its guests and its own jobs
  double unused_bytes = 0;       ///< of `reserved`
};

/// What this node knows of another, for placement and for tools.
struct KnownNode {
  NodeVector vector;
  std::string zone;
  std::chrono::milliseconds age{0};  ///< of the vector, since it was made
  NodeHealth health = NodeHealth::kUnknown;
};

}  // namespace drover
