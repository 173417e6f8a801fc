#include "loadd/placement/guest_eviction.h"

#include "loadd/placement/cost.h"

namespace drover {
namespace {

/// A home whose loadd is well has long acted by then.
constexpr int kPatience = 6;
/// After one guest has been sent away, before the next: to see what it has brought.
constexpr int kBetweenTwo = 2;
/// Runnable threads. Guests with fewer mostly sleep, and their leaving would free no CPU.
constexpr double kWakefulGuests = 0.25;

}  // namespace

std::optional<std::string> GuestEviction::needed(const NodeVector& own,
                                                 const PlacementSettings& settings) {
  const Load& load = own.load;
  const bool lacks_memory = is_short_of_memory(static_cast<double>(load.free_bytes),
                                               static_cast<double>(load.total_bytes), settings);
  const bool lacks_cpus = owner_needs(load.cpus, load.runnable - load.guests, load.guests);
  if (own.guests == 0 || (!lacks_memory && !lacks_cpus)) {
    beats_ = 0;
    return std::nullopt;
  }
  // The count is kept: a starved guest's wait may show only when it next runs.
  if (!lacks_memory && load.guests < kWakefulGuests) return std::nullopt;
  if (++beats_ < kPatience) return std::nullopt;
  beats_ -= kBetweenTwo;
  return lacks_memory ? "this node is short of memory" : "this node is needed for its own work";
}

}  // namespace drover
