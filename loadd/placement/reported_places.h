// The nodes as their own vectors describe them, within reason.
#pragma once

#include <string>
#include <vector>

#include "loadd/node_vector.h"
#include "loadd/placement/cost.h"

namespace drover {

struct ReportedThreads {
  double owner;
  double guests;
};
ReportedThreads reported_threads(const Load& load);

/// Gives all but its load. `home` is the name of the node whose jobs are placed.
Place reported_place(const KnownNode& known, const std::string& home);

/// What the busiest virtual machine of a host sees of steal, an idle one would see with our jobs.
/// `places` are in the order of `nodes`.
void share_hosts(const std::vector<KnownNode>& nodes, std::vector<Place>& places);

/// Leaves the node no more CPUs than its own work takes, and so many for guests.
void limit_cpus(Place& place, double for_guests);
/// Does that by its guest-cpus, once `place.owner` is known.
void apply_guest_cpus(const NodeVector& vector, Place& place);

}  // namespace drover
