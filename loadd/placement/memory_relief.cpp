#include "loadd/placement/memory_relief.h"

#include <algorithm>

namespace drover {
namespace {

/// Of the memory that a node is to keep free; it is short below a half.
constexpr double kMostLead = 0.4;

/// Processes with less memory are not worth moving for it.
constexpr double kLeastRelief = 16 * kMegabyte;

}  // namespace

// Memory goes on filling while a job is sent, so a large one leaves earlier; but never from a node
// that would take it.
bool needs_memory_relief(const Place& place, std::span<const MovableJob* const> jobs,
                         const PlacementSettings& settings) {
  double lead = 0;
  for (const MovableJob* job : jobs)
    if (!place.home) lead = std::max(lead, job->demand.memory / 4);
  const double free =
      place.free_bytes - std::min(lead, kMostLead * settings.memory_reserve * place.total_bytes);
  return place.believed && is_short_of_memory(free, place.total_bytes, settings);
}

const MovableJob* next_to_free_memory(const Place& place, std::span<const MovableJob* const> jobs,
                                      Chooser& chooser, const PlacementSettings& settings) {
  const double missing = settings.memory_reserve * place.total_bytes - place.free_bytes;
  if (missing <= 0) return nullptr;
  const MovableJob* best = nullptr;
  for (const MovableJob* job : jobs) {
    const double memory = job->demand.memory;
    if (memory < kLeastRelief || !chooser.best(job->demand, job->needs, &place, nullptr)) continue;
    const bool better =
        best == nullptr ||
        (best->demand.memory < missing ? memory > best->demand.memory
                                       : missing <= memory && memory < best->demand.memory);
    if (better) best = job;
  }
  return best;
}

}  // namespace drover
