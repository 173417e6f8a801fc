// Where a Balancer puts jobs that are about to start, for mosrun -b and -q.
#include <algorithm>
#include <cmath>

#include "loadd/placement/balancer_state.h"

namespace drover {
namespace {

/// Of the nodes that are wanted, or of all.
std::string why_none(const WantedPlace& wanted, Chooser& chooser, const Needs& needs) {
  std::string why;
  const auto add = [&](const std::string& node, const std::string& reason) {
    if (why.size() < kEnoughWords) why += (why.empty() ? "" : ", ") + node + " " + reason;
  };
  for (const std::string& name : wanted.only_nodes) {
    const Place* const place = chooser.find(name);
    add(name, place ? chooser.why_not(*place, needs).words : "is unknown");
  }
  if (wanted.only_nodes.size() == 1) return why;
  return "no node can take it: " + (why.empty() ? chooser.why_none(needs, nullptr).words : why);
}

}  // namespace

Result<std::string> Balancer::best_node(TimePoint now, const std::vector<KnownNode>& nodes,
                                        const WantedPlace& wanted, bool about_to_start) {
  auto node = state_->choose(now, nodes, wanted, false);
  if (node && about_to_start) reserve(now, *node, wanted, 0);
  return node;
}

Result<std::string> Balancer::free_node(TimePoint now, const std::vector<KnownNode>& nodes,
                                        const WantedPlace& wanted) {
  return state_->choose(now, nodes, wanted, true);
}

bool Balancer::avoids_nodes_for(uid_t uid) const { return state_->unfit_nodes.contains(uid); }

void Balancer::reserve(TimePoint now, const std::string& node, const WantedPlace& wanted,
                       pid_t pid) {
  state_->view.reserve(now, node, pid);
  state_->view.job_reservations().grant(now, wanted.pid, node, wanted.resources());
}

std::string Balancer::node_to_keep(const std::vector<KnownNode>& nodes,
                                   const WantedPlace& wanted) const {
  const State& s = *state_;
  const Chooser chooser = s.chooser(nodes);
  auto threads = s.view.threads_of_placed_jobs();
  auto ours = s.view.job_reservations().totals();
  const Needs needs{.room = wanted.resources().bytes,
                    .only = &wanted.only_nodes,
                    .refused = {},
                    .level = wanted.level.value_or(s.home.usual_level),
                    .cpus = wanted.resources().cpus};
  std::string best;
  std::pair<double, double> most;
  for (const Place& place : chooser.places()) {
    const JobReservations::Totals& totals = ours[place.name];
    Place emptied = place;
    take_away(emptied, {.threads = threads[place.name],
                        .memory = totals.reserved.bytes - totals.unused.bytes});
    emptied.unused = place.unused.beyond(totals.unused);
    const std::pair room(wanted.cpus > 1 ? free_cpus(place, s.settings) : 0,
                         place.free_bytes - place.unused.bytes);
    if (!chooser.why_not(emptied, needs).empty() || (!best.empty() && room <= most)) continue;
    best = place.name;
    most = room;
  }
  return best;
}

JobReservations::Totals Balancer::reserved_at_home() const {
  return state_->view.job_reservations().totals()[state_->home.name];
}

// Every process starts at home. Without these rules, the queue would take each free place before
// a job that has come home, or a program that one has started, could be moved there.
std::string Balancer::State::why_queue_waits(Chooser& chooser, const WantedPlace& wanted) const {
  const Place* const own = chooser.find(home.name);
  if (own == nullptr) return {};
  if (wanted.memory_bytes > 0 && own->unused.bytes > own->free_bytes &&
      view.job_reservations().has_displaced_job())
    return "jobs that could not stay on their nodes need more memory than " + home.name + " has";
  const double crowding = std::min(view.threads_of_placed_jobs()[home.name],
                                   own->owner - std::max(1.0, std::floor(own->cpus)));
  double free = 0;
  for (const Place& place : chooser.places())
    if (!place.home && place.why_not.empty()) free += std::max(0.0, free_cpus(place, settings));
  if (crowding > 0 && free - crowding < std::max(wanted.cpus, 1U))
    return "jobs that crowd " + home.name + " get the free CPUs first";
  return {};
}

Result<std::string> Balancer::State::choose(TimePoint now, const std::vector<KnownNode>& nodes,
                                            const WantedPlace& wanted, bool only_free) {
  view.update(now, nodes);
  Chooser chooser = this->chooser(nodes);
  const Demand demand{.memory = static_cast<double>(wanted.memory_bytes)};
  const auto unfit = unfit_nodes.find(wanted.uid);
  const Needs needs{demand.memory, &wanted.only_nodes,
                    [&](const Place& place) -> Why {
                      if (unfit != unfit_nodes.end() && unfit->second.contains(place.name))
                        return {Reason::kNodeUnfit,
                                "has a CPU that lacks an instruction which a running job uses"};
                      if (place.name == wanted.not_on)
                        return {Reason::kNodeBusy, "is kept for an earlier job"};
                      if (!only_free || free_cpus(place, settings) >= 1) return {};
                      return {Reason::kNodeBusy, "is busy"};
                    },
                    wanted.level.value_or(home.usual_level), wanted.resources().cpus};
  const auto best = chooser.best(demand, needs, nullptr, &random);
  if (!best) return refusal(why_none(wanted, chooser, needs));
  if (const std::string why = only_free ? why_queue_waits(chooser, wanted) : ""; !why.empty())
    return refusal(why);
  const Place* chosen = best->place;
  // Who starts at home need not be moved.
  if (const Place* at_home = chooser.find(home.name);
      at_home != nullptr && chooser.why_not(*at_home, needs).empty() &&
      chooser.costs().to_add(*at_home, demand) * (1 - settings.hysteresis) <= best->cost)
    chosen = at_home;
  return chosen->name;
}

}  // namespace drover
