#include "loadd/placement/reported_places.h"

#include <cmath>
#include <unordered_map>

namespace drover {
namespace {

double within(double value, double least, double most) {
  return std::isfinite(value) ? std::clamp(value, least, most) : least;
}

}  // namespace

ReportedThreads reported_threads(const Load& load) {
  const double all = within(load.runnable, 0, 1e6);
  const double guests = within(load.guests, 0, all);
  return {all - guests, guests};
}

Place reported_place(const KnownNode& known, const std::string& home) {
  const Load& load = known.vector.load;
  Place place;
  place.name = known.vector.node;
  place.home = place.name == home;
  place.cpus = within(load.cpus, 0.01, kMostCpus);
  place.speed = within(load.speed, 1 / kMostSpeed, kMostSpeed);
  place.slow_cpus = within(load.slow_cpus, 0, place.cpus);
  place.slow_worth = Share(within(load.slow_worth, 0, 1));
  place.guest_share = Share(guest_share(known.vector.guest_weight));
  if (const CpuProfile& cpu = known.vector.machine.cpu; cpu.known())
    place.level = cpu_level_of(cpu.features);
  place.steal = Share(within(load.steal, 0, 0.95));
  place.free_bytes = static_cast<double>(load.free_bytes);
  place.total_bytes = static_cast<double>(load.total_bytes);
  place.draining = known.vector.draining || known.vector.is_paused;
  return place;
}

void limit_cpus(Place& place, double for_guests) {
  const double excess = std::max(0.0, place.cpus - place.owner - for_guests);
  place.cpus -= excess;
  place.slow_cpus = std::max(0.0, place.slow_cpus - excess);
}

void apply_guest_cpus(const NodeVector& vector, Place& place) {
  if (!place.home && vector.guest_cpus > 0) limit_cpus(place, vector.guest_cpus);
}

void share_hosts(const std::vector<KnownNode>& nodes, std::vector<Place>& places) {
  struct Host {
    Share steal;
    double threads = 0;
    double cpus = 0;
    int machines = 0;
  };
  std::unordered_map<std::uint64_t, Host> hosts;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    if (nodes[i].vector.machine.physical_host == 0) continue;
    Host& host = hosts[nodes[i].vector.machine.physical_host];
    host.steal = std::max(host.steal, places[i].steal);
    host.threads += places[i].owner + places[i].guests;
    host.cpus += places[i].cpus;
    ++host.machines;
  }
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const auto host = hosts.find(nodes[i].vector.machine.physical_host);
    if (host == hosts.end() || host->second.machines < 2) continue;
    Place& place = places[i];
    place.steal = host->second.steal;
    place.neighbours = std::max(0.0, host->second.threads - place.owner - place.guests) /
                       (host->second.cpus - place.cpus);
  }
}

}  // namespace drover
