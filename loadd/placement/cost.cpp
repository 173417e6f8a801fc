#include "loadd/placement/cost.h"

#include <algorithm>
#include <cmath>
#include <numbers>

namespace drover {

namespace {

/// No node is taken for slower than that, whatever it says about itself.
constexpr double kMostSlowness = 1e4;

/// How fast memory becomes dear as it fills: at 80 % it costs a fiftieth of what it does full.
constexpr double kMemoryBend = 20;

/// Virtual machines of one host are likely to share its CPUs even if none has felt it yet: other
/// hosts are preferred when all else is equal.
constexpr double kNeighbourCost = 0.12;

/// A process that does next to nothing is counted as so many threads.
constexpr double kLeastThreads = 0.01;

/// Seconds of a call that a node answers itself: there, and at home, which looks its answer up
/// ahead.
constexpr double kShortcutOnNode = 8e-6;
constexpr double kShortcutAtHome = 5e-6;
/// Seconds of home's CPU for a byte that is read ahead or written behind.
constexpr double kStreamedAtHome = 3.5e-9;

/// Threads that run all the time, as far as a mean of them can tell.
constexpr double kAtWork = 0.5;

}  // namespace

double link_use(const Place& place, const Demand& demand) {
  if (place.home) return 0;
  return demand.file_bytes * place.tariff.transfer.per_byte * demand.threads *
         std::min(1.0, place.cpus);
}

void add(Place& place, const Demand& demand) {
  (place.home ? place.owner : place.guests) += demand.threads;
  place.free_bytes -= demand.memory;
  place.reserved += demand.reserved;
  place.unused += demand.reserved.beyond({demand.threads, demand.memory});
}

void take_away(Place& place, const Demand& demand) {
  double& threads = place.home ? place.owner : place.guests;
  threads = std::max(0.0, threads - demand.threads);
  place.free_bytes = std::min(place.total_bytes, place.free_bytes + demand.memory);
}

double time_share(const Place& place, double threads) {
  // An owner's work comes before that of guests, and so does serving before home's jobs.
  const double room = std::max(place.cpus - (place.home ? place.serving : place.owner),
                               place.cpus * place.guest_share);
  return (1 - place.steal) / std::max(1.0, threads / room);
}

double slowness(const Place& place, double threads) {
  const double busy = std::min(place.cpus, threads + (place.home ? 0 : place.owner));
  const double worth = busy > 0 ? place.whole_cpus(busy) / busy : 1;
  return std::clamp(1 / (time_share(place, threads) * worth * place.speed), 1 / kMostSlowness,
                    kMostSlowness);
}

bool owner_needs(double cpus, double owner, double guests) {
  return owner > kAtWork && cpus - owner < std::min(guests, cpus) / 2;
}

double free_cpus(const Place& place, const PlacementSettings& settings) {
  const double taken =
      place.owner + place.guests + place.light_load + place.serving + place.unused.cpus;
  return std::floor(std::max(1.0, std::floor(place.cpus + 0.01)) + settings.queue_load - taken);
}

bool is_short_of_memory(double free_bytes, double total_bytes, const PlacementSettings& settings) {
  return free_bytes < settings.memory_reserve * total_bytes / 2;
}

CostModel::CostModel(const PlacementSettings& settings, const std::vector<Place>& places,
                     LinkLoad link)
    : settings_(settings), link_(link) {
  for (const Place& place : places) {
    if (place.believed) scale_ = std::max(scale_, slowness(place, place.rivals()));
    if (place.home) home_ = &place;
  }
}

double CostModel::to_add(const Place& place, const Demand& demand) const {
  if (place.home && demand.served > 0) {
    Place relieved = place;
    relieved.serving = std::max(Cpus(), place.serving - demand.served);
    return of_cpu(relieved, place.rivals(), demand.threads) + of_memory(place, demand);
  }
  return of_cpu(place, place.rivals(), demand.threads) + of_calls(place, demand) +
         of_memory(place, demand);
}

double CostModel::of_cpu(const Place& place, double rivals, double threads) const {
  const double own = bent(slowness(place, rivals + threads));
  const double others = rivals * (own - bent(slowness(place, rivals)));
  const double neighbours = kNeighbourCost * std::min(1.0, place.neighbours) * own;
  return own + others / std::max(threads, kLeastThreads) + neighbours;
}

double CostModel::of_calls(const Place& place, const Demand& demand) const {
  if (place.home) return 0;
  const double crowded =
      home_ == nullptr ? 0 : of_cpu(*home_, home_->rivals(), 1) - of_cpu(*home_, 0, 1);
  // The rates are for a CPU second there, of which one of the reference machine has 1 / speed.
  const auto cost = [&](double wait, double at_home) {
    return wait / place.speed + at_home * crowded;
  };
  const double round_trip = cost(place.tariff.call, place.tariff.call_cpu);
  const double for_bytes = of_link(place, demand) + demand.file_bytes * cost(0, kStreamedAtHome);
  return for_bytes + demand.calls * round_trip +
         demand.file_calls * cost(kShortcutOnNode, kShortcutAtHome);
}

double CostModel::of_link(const Place& place, const Demand& demand) const {
  if (place.home) return 0;
  LinkLoad others = link_;
  others.remove(demand.link_use);
  return others.cost(demand.file_bytes * place.tariff.transfer.per_byte) / place.speed;
}

void CostModel::reroute(const Demand& demand, const Place& to) {
  link_.remove(demand.link_use);
  link_.add(link_use(to, demand));
}

double CostModel::of_memory(const Place& place, const Demand& demand) const {
  return memory_cost(place, place.free_bytes - demand.memory) -
         memory_cost(place, place.free_bytes);
}

double CostModel::to_keep(Place place, const Demand& demand) const {
  take_away(place, demand);
  return to_add(place, demand);
}

/// About the slowness itself on nodes that have little to do beside the busiest, and up to 1.7
/// times that on the busiest. Beyond that it grows no faster.
double CostModel::bent(double slowness) const {
  const double beyond = std::max(0.0, slowness - scale_);
  return scale_ * std::expm1((slowness - beyond) / scale_) + std::numbers::e * beyond;
}

double CostModel::memory_cost(const Place& place, double free_bytes) const {
  if (place.total_bytes <= 0) return 0;
  const double used = 1 - free_bytes / place.total_bytes;
  return settings_.memory_cost * std::exp(kMemoryBend * (std::min(used, 1.5) - 1));
}

}  // namespace drover
