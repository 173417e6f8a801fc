#include "loadd/vms/vm_balancer.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/local/vm_status.h"

namespace drover {
namespace {

using std::chrono::seconds;

/// An imbalance is counted down so many times as fast as up: it has to hold for most of the time.
constexpr int kRecoveryRate = 2;
constexpr int kMostDoublings = 16;

Demand demand_of_vm(const local::Vm& vm) {
  return {.threads = vm.load(), .memory = static_cast<double>(vm.memory_bytes())};
}

/// Guests yield to VMs, so they do not crowd a source. But a target that they fill has already
/// been put to use by moving jobs.
Place with_guests(Place target) {
  target.owner += target.guests;
  return target;
}

bool lacks_memory(const Place& host, const PlacementSettings& settings) {
  return is_short_of_memory(host.free_bytes, host.total_bytes, settings);
}

std::string reason_to_leave(const Place& from, const Place& to, const PlacementSettings& settings) {
  if (from.draining) return from.name + " is draining";
  if (lacks_memory(from, settings)) return from.name + " is short of memory";
  return fmt::format("load {:.1f} on {:.3g} CPUs of {}, {:.1f} on {:.3g} of {}", from.owner,
                     from.cpus, from.name, with_guests(to).owner, to.cpus, to.name);
}

std::vector<Place> places_of(const std::vector<HostView>& hosts) {
  std::vector<Place> places;
  for (const HostView& host : hosts) places.push_back(host.place);
  return places;
}

}  // namespace

struct VmBalancer::Round {
  WallTime now;
  const PlacementSettings& settings;
  std::vector<Place> places;
  CostModel costs{settings, places};
  /// By UUID: on how many hosts it is, and its moves from the last one that succeeded on.
  std::unordered_map<std::string, int> copies{};
  std::unordered_map<std::string, std::vector<const local::VmMove*>> moves{};
  /// By host: the memory of its VMs, which counts as free until they touch it.
  std::unordered_map<std::string, double> promised{};
};

std::optional<local::VmMove> VmBalancer::decide(WallTime now, std::vector<HostView>& hosts,
                                                const local::VmHistory& history,
                                                const PlacementSettings& settings) {
  Round round{now, settings, places_of(hosts)};
  time_migrations(hosts, history);
  survey(hosts, history, round);
  const std::uint64_t last_move = history.moves().empty() ? 0 : history.moves().rbegin()->id();
  const bool has_moved = std::exchange(last_move_, last_move) != last_move;

  std::optional<Candidate> best;
  const auto rank = [](const Candidate& one) { return std::pair(one.from->draining, one.gain); };
  for (HostView& host : hosts) {
    HostState& state = hosts_[host.place.name];
    if (host.place.believed && !host.place.draining) state.draining_since.reset();
    if (host.place.draining && !state.draining_since) state.draining_since = now;
    const std::optional<Candidate> candidate = choose_from(round, host);
    state.unbalanced_for += candidate ? kVmPeriod : -kRecoveryRate * kVmPeriod;
    if (has_moved || is_migrating_ || state.unbalanced_for < seconds(0)) state.unbalanced_for = {};
    if (candidate && has_lasted(round, *candidate) && (!best || rank(*candidate) > rank(*best)))
      best = candidate;
  }
  if (!best || is_migrating_) return std::nullopt;

  local::VmMove move;
  move.set_uuid(best->vm->uuid());
  move.set_name(best->vm->name());
  move.set_autostart(best->vm->autostart());
  move.set_from(best->from->name);
  move.set_to(best->to->name);
  move.set_reason(reason_to_leave(*best->from, *best->to, settings));
  best->vm->set_advised_host(move.to());
  best->vm->set_note(fmt::format("should move to {}: {}", move.to(), move.reason()));
  return move;
}

bool VmBalancer::is_overdue(const std::string& uuid) const {
  const auto found = migrations_.find(uuid);
  if (found == migrations_.end()) return false;
  const Migration& migration = found->second;
  return migration.lasted > kOverdueAfter + seconds(migration.bytes / kOverdueBytesPerSecond);
}

void VmBalancer::time_migrations(const std::vector<HostView>& hosts,
                                 const local::VmHistory& history) {
  std::map<std::string, Migration> before = std::exchange(migrations_, {});
  const auto carry_on = [&](const std::string& uuid) {
    migrations_[uuid] = {before[uuid].lasted + kVmPeriod, before[uuid].bytes, before[uuid].host};
  };
  if (history.has_under_way()) carry_on(history.under_way().uuid());
  for (const HostView& host : hosts)
    for (const local::Vm& vm : host.vms) {
      if (!vm.migrating() && !migrations_.contains(vm.uuid())) continue;
      carry_on(vm.uuid());
      migrations_[vm.uuid()].bytes = vm.memory_bytes();
      migrations_[vm.uuid()].host = host.place.name;
    }
  is_migrating_ =
      std::ranges::any_of(migrations_, [this](const auto& one) { return !is_overdue(one.first); });
  // A host that misses a sample must not give a migration that hangs all its time anew.
  for (const HostView& host : hosts)
    for (const local::Vm& vm : host.vms) before.erase(vm.uuid());
  for (const HostView& host : hosts)
    for (const auto& [uuid, migration] : before)
      if (!host.is_listed && migration.host == host.place.name)
        migrations_.emplace(uuid, migration);
}

void VmBalancer::survey(const std::vector<HostView>& hosts, const local::VmHistory& history,
                        Round& round) {
  for (const local::VmMove& move : history.moves()) {
    if (move.error().empty()) round.moves[move.uuid()].clear();
    round.moves[move.uuid()].push_back(&move);
  }
  duplicate_.clear();
  for (const HostView& host : hosts) {
    double& promised = round.promised[host.place.name];
    for (const local::Vm& vm : host.vms) {
      if (++round.copies[vm.uuid()] > 1) duplicate_ = vm.name();
      promised += demand_of_vm(vm).memory;
    }
  }
  duplicate_calls_ = duplicate_.empty() || is_migrating_ ? 0 : duplicate_calls_ + 1;
}

// A drain begins with the largest VM, which is the hardest to find room for.
auto VmBalancer::choose_from(const Round& round, HostView& host) const -> std::optional<Candidate> {
  std::optional<Candidate> best;
  for (local::Vm& vm : host.vms) {
    if (!vm.named()) continue;
    const Result<Candidate> candidate = find_target(round, host, vm);
    vm.set_note(candidate ? "another VM goes first" : candidate.error().message());
    if (!candidate) continue;
    if (!best || (host.place.draining ? vm.memory_bytes() > best->vm->memory_bytes()
                                      : candidate->gain > best->gain))
      best = *candidate;
  }
  return best;
}

auto VmBalancer::find_target(const Round& round, const HostView& host, local::Vm& vm) const
    -> Result<Candidate> {
  const Place& from = host.place;
  if (is_overdue(vm.uuid()))
    return refusal("libvirt's job on it does not end: see virsh domjobinfo");
  if (round.copies.at(vm.uuid()) > 1)
    return refusal(is_migrating_ ? "it is migrating" : "DUPLICATE: it is also on another host");
  if (!from.believed) return refusal(from.name + ": " + from.why_not.words);
  DROVER_CHECK(host.check_movable(vm));
  if (!from.draining && !lacks_memory(from, round.settings)) {
    if (from.owner <= from.cpus) return refusal("its host has enough CPUs");
    if (!vm.running() || vm.load() < kLeastLoad) return refusal("it is idle");
  }
  const Demand demand = demand_of_vm(vm);
  const double staying = round.costs.to_keep(from, demand);
  std::optional<Candidate> best;
  Error obstacle = refusal("no other host is available");
  for (const Place& to : round.places) {
    if (to.name == from.name || !to.why_not.empty()) continue;
    const double saved = staying - round.costs.to_add(with_guests(to), demand);
    const double gain = saved * std::max(kLeastLoad, demand.threads) / (demand.memory + 1);
    const double room = std::min(to.free_bytes, to.total_bytes - round.promised.at(to.name));
    if (room - demand.memory < round.settings.memory_reserve * to.total_bytes)
      obstacle = refusal(to.name + " has too little free memory");
    else if (!from.draining && saved <= round.settings.hysteresis * staying)
      obstacle = refusal("no other host is better by enough");
    else if (const Status rested = check_rest(round, vm, to); !rested)
      obstacle = rested.error();
    else if (!best || gain > best->gain)
      best = {&vm, &from, &to, gain};
  }
  if (!best) return obstacle;
  return *best;
}

// One failure may be its target's fault, so it bars only that. A new drain tries everything again.
Status VmBalancer::check_rest(const Round& round, const local::Vm& vm, const Place& to) const {
  const auto past = round.moves.find(vm.uuid());
  if (past == round.moves.end()) return {};
  const std::optional<WallTime> draining_since = hosts_.at(vm.host()).draining_since;
  Status rested;
  int failures = 0;
  for (const local::VmMove* const move : past->second) {
    const WallTime when{std::chrono::milliseconds(move->when_ms())};
    const bool has_failed = !move->error().empty();
    if (draining_since && (!has_failed || when < *draining_since)) continue;
    const int factor = (draining_since ? 1 : kRests) << std::min(failures, kMostDoublings);
    const auto left = when + std::min<seconds>(factor * imbalance_, kLongestRest) - round.now;
    failures += has_failed ? 1 : 0;
    if (left <= seconds(0) || (failures == 1 && move->to() != to.name)) continue;
    const std::string why = has_failed ? "its migration failed: " + move->error() : "it has moved";
    rested = try_again(
        fmt::format("stays for {} s more; {}", std::chrono::ceil<seconds>(left).count(), why));
  }
  return rested;
}

// An imbalance is expected to last as long again, and has to repay the copying in that time.
bool VmBalancer::has_lasted(const Round& round, const Candidate& candidate) const {
  if (candidate.from->draining) return true;
  const std::chrono::duration<double> copying(demand_of_vm(*candidate.vm).memory / kMegabyte /
                                              round.settings.bandwidth);
  // What the VM changes meanwhile is copied again, which may take as long once more.
  const seconds needed =
      std::max(imbalance_, std::chrono::ceil<seconds>(2 * round.settings.payback * copying));
  const seconds left = needed - hosts_.at(candidate.from->name).unbalanced_for;
  if (left <= seconds(0)) return true;
  candidate.vm->set_note(fmt::format("should move to {} if the imbalance lasts for {} s more",
                                     candidate.to->name, left.count()));
  return false;
}

}  // namespace drover
