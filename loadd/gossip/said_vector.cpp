#include "loadd/gossip/said_vector.h"

#include <algorithm>
#include <cmath>
#include <limits>

namespace drover {
namespace {

constexpr std::size_t kMaxKernelLength = 32;
constexpr std::size_t kMaxVersionLength = 16;
constexpr double kCpuStep = 1.0 / 16;
constexpr double kSpeedStep = 1.0 / 1024;
constexpr double kLoadStep = 1.0 / 16;
constexpr double kShareStep = 1.0 / 255;
constexpr double kSwapStep = 16;
constexpr std::uint64_t kMiB = 1 << 20;
constexpr std::int64_t kLatestClockMs = std::int64_t{1} << 48;

enum Flag : std::uint8_t {
  kStay = 1,
  kBlock = 2,
  kDraining = 4,
  kHasLeft = 8,
  kIsFenced = 16,
  kIsFull = 32,
  kHasUnfitKernel = 64,
  kLacksMigrated = 128
};

/// `value` in steps, rounded and cut to what fits; NaN is 0.
template <class T>
T fixed(double value, double step) {
  const double steps = std::round(value / step);
  if (!(steps > 0)) return 0;
  return static_cast<T>(std::min<double>(steps, std::numeric_limits<T>::max()));
}

template <class T>
T cut(std::uint64_t value) {
  return static_cast<T>(std::min<std::uint64_t>(value, std::numeric_limits<T>::max()));
}

std::uint8_t flags_of(const NodeVector& vector, Parting parting) {
  return static_cast<std::uint8_t>(
      (vector.stay ? kStay : 0) | (vector.block ? kBlock : 0) | (vector.draining ? kDraining : 0) |
      (vector.is_full ? kIsFull : 0) | (vector.has_unfit_kernel ? kHasUnfitKernel : 0) |
      (vector.lacks_migrated ? kLacksMigrated : 0) | (parting == Parting::kLeft ? kHasLeft : 0) |
      (parting == Parting::kFenced ? kIsFenced : 0));
}

Parting parting_of(std::uint8_t flags) {
  if (flags & kIsFenced) return Parting::kFenced;
  return flags & kHasLeft ? Parting::kLeft : Parting::kNone;
}

void write_word(WireWriter& w, std::string_view word) {
  w.number(static_cast<std::uint8_t>(word.size()));
  w.raw(as_bytes(word));
}

std::string read_word(WireReader& r, std::size_t longest) {
  std::string word;
  for (const std::byte b : r.raw(std::min<std::size_t>(r.number<std::uint8_t>(), longest))) {
    const char c = static_cast<char>(b);
    word += c > ' ' && c < 127 ? c : '?';
  }
  return word;
}

}  // namespace

Bytes encode_vector(const NodeVector& vector, GossipId id, Parting parting) {
  const Load& load = vector.load;
  const Machine& machine = vector.machine;
  WireWriter w;
  w.number(id);
  w.number(vector.incarnation);
  w.number(cut<std::uint32_t>(vector.sequence));
  w.number(flags_of(vector, parting));
  w.number(fixed<std::uint16_t>(load.cpus, kCpuStep));
  w.number(fixed<std::uint16_t>(load.speed, kSpeedStep));
  w.number(fixed<std::uint16_t>(load.runnable, kLoadStep));
  w.number(fixed<std::uint16_t>(load.guests, kLoadStep));
  w.number(fixed<std::uint8_t>(load.pressure_cpu, kShareStep));
  w.number(fixed<std::uint8_t>(load.pressure_memory, kShareStep));
  w.number(fixed<std::uint8_t>(load.steal, kShareStep));
  w.number(fixed<std::uint16_t>(load.swapping, kSwapStep));
  w.number(cut<std::uint32_t>(load.free_bytes / kMiB));
  w.number(cut<std::uint32_t>(load.total_bytes / kMiB));
  w.number(machine.virtualization);
  w.number(machine.physical_host);
  w.number(machine.cpu_features);
  w.number(cut<std::uint16_t>(vector.guests));
  w.number(cut<std::uint16_t>(vector.jobs_away));
  w.number(cut<std::uint16_t>(vector.waiting));
  w.number(cut<std::uint16_t>(vector.least_running));
  // Up to here the format is the same in all versions, so that they can tell each other apart.
  w.number(cut<std::uint8_t>(vector.protocol));
  w.number(cut<std::uint8_t>(vector.protocol));
  write_word(w, machine.kernel.substr(0, kMaxKernelLength));
  w.number(fixed<std::uint16_t>(load.slow_cpus, kCpuStep));
  w.number(fixed<std::uint8_t>(load.slow_worth, kShareStep));
  w.number(cut<std::uint16_t>(vector.guest_weight));
  const Bytes cpu = machine.cpu.encode();
  w.number(static_cast<std::uint8_t>(cpu.size()));
  w.raw(cpu);
  write_word(w, vector.version.substr(0, kMaxVersionLength));
  w.number(machine.vm);
  w.number(vector.build);
  w.number(vector.clock_ms);
  w.number(vector.guest_zones);
  w.number<std::uint8_t>(vector.is_paused ? 1 : 0);
  w.number(cut<std::uint16_t>(vector.guest_cpus));
  w.number(fixed<std::uint16_t>(vector.reserved.cpus, 1));
  w.number(fixed<std::uint32_t>(vector.reserved.bytes, kMiB));
  w.number(fixed<std::uint32_t>(vector.unused_bytes, kMiB));
  return w.take();
}

Result<SharedVector> parse_vector(ByteView body, const Ed25519Signature& signature) {
  if (body.size() + signature.size() > kMaxVectorBytes) return malformed("node vector: too long");
  WireReader r(body);
  SaidVector said;
  said.id = r.number<GossipId>();
  said.incarnation = r.number<std::uint64_t>();
  said.sequence = r.number<std::uint32_t>();
  said.parting = parting_of(r.number<std::uint8_t>());
  if (r.failed()) return malformed("node vector: truncated");
  said.body.assign(body.begin(), body.end());
  said.signature = signature;
  return std::make_shared<const SaidVector>(std::move(said));
}

NodeVector decode_vector(const SaidVector& said) {
  // What a later version adds comes at the end and is passed over; what is missing is 0.
  WireReader r(said.body);
  NodeVector vector;
  r.number<GossipId>();
  vector.incarnation = r.number<std::uint64_t>();
  vector.sequence = r.number<std::uint32_t>();
  const auto flags = r.number<std::uint8_t>();
  vector.stay = flags & kStay;
  vector.block = flags & kBlock;
  vector.draining = flags & kDraining;
  vector.is_full = (flags & kIsFull) != 0;
  vector.has_unfit_kernel = (flags & kHasUnfitKernel) != 0;
  vector.lacks_migrated = (flags & kLacksMigrated) != 0;
  Load& load = vector.load;
  load.cpus = std::clamp(r.number<std::uint16_t>() * kCpuStep, kCpuStep, kMostCpus);
  load.speed = std::clamp(r.number<std::uint16_t>() * kSpeedStep, kSpeedStep, kMostSpeed);
  load.runnable = r.number<std::uint16_t>() * kLoadStep;
  load.guests = std::min(r.number<std::uint16_t>() * kLoadStep, load.runnable);
  load.pressure_cpu = r.number<std::uint8_t>() * kShareStep;
  load.pressure_memory = r.number<std::uint8_t>() * kShareStep;
  load.steal = r.number<std::uint8_t>() * kShareStep;
  load.swapping = r.number<std::uint16_t>() * kSwapStep;
  load.free_bytes = r.number<std::uint32_t>() * kMiB;
  load.total_bytes = r.number<std::uint32_t>() * kMiB;
  load.free_bytes = std::min(load.free_bytes, load.total_bytes);
  Machine& machine = vector.machine;
  machine.virtualization = static_cast<Virtualization>(r.number<std::uint8_t>());
  if (machine.virtualization > Virtualization::kHyperV)
    machine.virtualization = Virtualization::kOther;
  machine.physical_host = r.number<std::uint64_t>();
  machine.cpu_features = r.number<std::uint64_t>();
  vector.guests = r.number<std::uint16_t>();
  vector.jobs_away = r.number<std::uint16_t>();
  vector.waiting = r.number<std::uint16_t>();
  vector.least_running = r.number<std::uint16_t>();
  r.number<std::uint8_t>();
  vector.protocol = r.number<std::uint8_t>();
  machine.kernel = read_word(r, kMaxKernelLength);
  load.slow_cpus = std::min(r.number<std::uint16_t>() * kCpuStep, load.cpus - kCpuStep);
  load.slow_worth = r.number<std::uint8_t>() * kShareStep;
  if (const auto weight = r.number<std::uint16_t>(); weight > 0) vector.guest_weight = weight;
  machine.cpu = CpuProfile::decode(r.raw(r.number<std::uint8_t>()));
  vector.version = read_word(r, kMaxVersionLength);
  machine.vm = r.number<std::uint64_t>();
  vector.build = r.number<std::uint32_t>();
  vector.clock_ms = std::clamp<std::int64_t>(r.number<std::int64_t>(), 0, kLatestClockMs);
  vector.guest_zones = r.number<std::uint32_t>();
  vector.is_paused = r.number<std::uint8_t>() != 0;
  vector.guest_cpus = r.number<std::uint16_t>();
  vector.reserved.cpus = r.number<std::uint16_t>();
  vector.reserved.bytes = static_cast<double>(r.number<std::uint32_t>() * kMiB);
  vector.unused_bytes = static_cast<double>(r.number<std::uint32_t>() * kMiB);
  return vector;
}

}  // namespace drover
