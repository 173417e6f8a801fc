#include "loadd/placement/reservations.h"

#include <algorithm>

namespace drover {
namespace {

/// A reservation whose process has not been seen by then has been given up.
constexpr std::chrono::seconds kReservation{5};
/// So soon after its reservation a process may still be waiting for the daemons.
constexpr std::chrono::milliseconds kStarting{100};

}  // namespace

void Reservations::add(const std::string& node, const Reservation& reservation) {
  cancel(reservation.pid);
  by_node_[node].push_back(reservation);
  if (reservation.pid != 0) nodes_[reservation.pid] = node;
}

// A job's own reservation ends when it is at work there, or has had another move or a failed one.
Reservations::Claim Reservations::claim(TimePoint now, const JobFigures& job, bool has_come) {
  const auto own = nodes_.find(job.pid);
  const bool is_named = own != nodes_.end();
  if (!is_named && !has_come) return Claim::kNone;
  std::vector<Reservation>& all = by_node_[is_named ? own->second : job.where];
  const auto found = std::ranges::find(all, is_named ? job.pid : 0, &Reservation::pid);
  if (found == all.end()) return Claim::kNone;
  if (is_named) {
    const bool is_there = own->second == job.where && now - found->when >= kStarting;
    if (!is_there && !job.since_move) return Claim::kAwaited;
    nodes_.erase(own);
  }
  all.erase(found);
  return Claim::kTaken;
}

const std::string* Reservations::node_of(pid_t pid) const {
  const auto own = nodes_.find(pid);
  return own != nodes_.end() ? &own->second : nullptr;
}

std::optional<Reservations::Reservation> Reservations::cancel(pid_t pid) {
  const auto own = nodes_.extract(pid);
  if (!own) return std::nullopt;
  std::vector<Reservation>& all = by_node_[own.mapped()];
  const auto found = std::ranges::find(all, pid, &Reservation::pid);
  const Reservation cancelled = *found;
  all.erase(found);
  return cancelled;
}

void Reservations::expire(TimePoint now) {
  for (auto& [node, all] : by_node_) {
    const auto kept = std::ranges::find_if(
        all, [&](const Reservation& one) { return now <= one.when + kReservation; });
    for (auto one = all.begin(); one != kept; ++one) nodes_.erase(one->pid);
    all.erase(all.begin(), kept);
  }
  std::erase_if(by_node_, [](const auto& entry) { return entry.second.empty(); });
}

std::span<const Reservations::Reservation> Reservations::on(const std::string& node) const {
  const auto found = by_node_.find(node);
  return found == by_node_.end() ? std::span<const Reservation>() : found->second;
}

}  // namespace drover
