#include "loadd/placement/decision.h"

#include <algorithm>
#include <cmath>

namespace drover {
namespace {

/// A smaller gain, in parts of a CPU, is not what a process has moved for.
constexpr double kLeastPace = 0.01;

std::optional<Decision> forced_move(const MovableJob& job, Chooser& chooser,
                                    const PlaceSearch& search) {
  const bool drains = !job.place->home && job.place->draining;
  const bool loses = !job.place->home && !job.placed_by_user && job.job->lost_lately;
  if (!drains && !loses && !job.frees_memory) return std::nullopt;
  const auto found = std::ranges::find_if(chooser.places(), &Place::home);
  Place* const home = found != chooser.places().end() ? &*found : nullptr;
  if (drains) {
    if (const auto best = search()) return Decision{Reason::kDraining, best->place};
    // Home takes its own back whatever it has to do, unless it has just failed to.
    const bool may_return = home != nullptr && job.needs.refused(*home).empty();
    return Decision{Reason::kDraining, may_return ? home : nullptr};
  }
  if (job.frees_memory) {
    const auto best = search();
    return best ? Decision{Reason::kShortOfMemory, best->place} : Decision{Reason::kNoNode};
  }
  if (home == nullptr || !chooser.why_not(*home, job.needs).empty()) return std::nullopt;
  return Decision{Reason::kLosingStay, home};
}

Chooser::Step step_to(const MovableJob& job, const Chooser& chooser, Chooser::Choice to) {
  if (job.is_starting) return {job.place, chooser.costs().to_add(*job.place, job.demand), to};
  Chooser::Step step = chooser.step(*job.place, job.demand, to);
  step.misplaced = job.misplaced;
  step.follows_siblings = job.follows_siblings;
  return step;
}

Reason why_not_cheaper(const Demand& demand, const Chooser::Step& step, const CostModel& costs) {
  const Place &here = *step.from, &there = *step.to.place;
  if (const double for_calls = costs.of_calls(there, demand); for_calls > step.to.cost / 2)
    return costs.of_link(there, demand) > for_calls / 2 ? Reason::kLinkBound : Reason::kManyCalls;
  if (here.home && demand.threads > std::max(here.cpus, 1.0) && demand.threads > here.owner - 1 &&
      there.cpus <= here.cpus)
    return Reason::kThreadsTogether;
  return step.to.cost >= step.here ? Reason::kNoBetterNode : Reason::kTooLittleBetter;
}

/// An account does not hold back what the user has asked for by mosrun -b.
std::optional<Reason> why_kept_at_home(const MovableJob& job) {
  if (job.job->is_importing) return Reason::kImporting;
  if (job.job->is_mostly_system) return Reason::kMostlySystem;
  const bool is_asked_for = job.is_starting && job.job->best;
  if (job.job->debt && !is_asked_for) return Reason::kInDebt;
  return std::nullopt;
}

Reason why_not_paying(const MovableJob& movable, const Chooser::Step& step,
                      const PlacementSettings& settings) {
  const JobFigures& job = *movable.job;
  if (Chooser::comes_back(job, step)) return Reason::kWouldReturn;
  const double needed = break_even(job, step, settings);
  if (needed / movable.demand.threads > std::max<double>(settings.horizon, step.misplaced))
    return Reason::kCopyTooLong;
  if (needed < std::abs(job.promised - job.lived) && !step.from->home)
    return Reason::kBetterTooBriefly;
  const double work =
      step.to.place->tariff.move_cpu.of(job.handled()) * step.here * step.from->speed;
  if (step.from->home && link_seconds(job, *step.from, *step.to.place) > work)
    return Reason::kLinkTooSlow;
  return job.promised > job.lived ? Reason::kEndsSoon : Reason::kTooYoung;
}

/// Soon after a move, only an imbalance that lasts sends a process on to a third node.
bool is_settling(const MovableJob& job, const Chooser::Step& step,
                 const PlacementSettings& settings) {
  const double stayed = job.job->since_move.value_or(Seconds(settings.settle));
  return !job.place->home && !step.to.place->home && !owner_is_back(*job.place) &&
         stayed < settings.settle && job.misplaced < settings.settle - stayed;
}

Reason why_moving(const Demand& demand, const Chooser::Step& step, const CostModel& costs) {
  const Place &from = *step.from, &to = *step.to.place;
  const double half = (step.here - step.to.cost) / 2;
  if (costs.of_link(from, demand) - costs.of_link(to, demand) > half) return Reason::kWaitsForLink;
  if (costs.of_calls(from, demand) - costs.of_calls(to, demand) > half) return Reason::kCallsHome;
  if (owner_is_back(from)) return Reason::kOwnerIsBack;
  Place left = from;
  take_away(left, demand);
  if (costs.of_memory(left, demand) - costs.of_memory(to, demand) > half)
    return Reason::kMoreMemory;
  return pace_of_next(to) < pace_of_next(left) + kLeastPace ? Reason::kLessLoad
                                                            : Reason::kMoreCpuTime;
}

}  // namespace

Decision decide_place(const MovableJob& job, Chooser& chooser, const PlacementSettings& settings,
                      const PlaceSearch& search) {
  if (const auto reason = why_not_placed(job)) return {*reason};
  const Place& here = *job.place;
  if (auto forced = forced_move(job, chooser, search)) return *forced;
  if (!here.believed) return {Reason::kStaleLoad};
  if (job.demand.threads == 0) return {Reason::kIdle};
  const auto best = search();
  if (!best) return {Reason::kNoNode};
  if (job.placed_by_user && !owner_is_back(here)) return {Reason::kPlacedByUser};
  if (job.is_unheard && !owner_is_back(here)) return {Reason::kJustArrived};

  const Chooser::Step step = step_to(job, chooser, *best);
  if (!chooser.is_cheaper(step))
    return {why_not_cheaper(job.demand, step, chooser.costs()), nullptr, step};
  if (const auto reason = here.home ? why_kept_at_home(job) : std::nullopt)
    return {*reason, nullptr, step};
  if (!chooser.pays(*job.job, job.demand, step))
    return {why_not_paying(job, step, settings), nullptr, step, /*is_misplaced=*/true};
  if (is_settling(job, step, settings))
    return {Reason::kSettling, nullptr, step, /*is_misplaced=*/true};
  return {why_moving(job.demand, step, chooser.costs()), best->place, step, /*is_misplaced=*/true};
}

std::optional<Reason> why_not_placed(const MovableJob& job) {
  if (!job.ordered_to.empty()) return Reason::kIsMoving;
  if (job.job->is_task) return Reason::kIsTask;
  if (job.job->is_brief) return Reason::kIsBrief;
  if (!job.job->settled) return Reason::kIsHeld;
  if (job.job->never_automatic) return Reason::kLocked;
  if (job.place == nullptr) return Reason::kUnknownNode;
  return std::nullopt;
}

bool owner_is_back(const Place& place) {
  return !place.home && owner_needs(place.cpus, place.owner, place.guests);
}

Seconds link_seconds(const JobFigures& job, const Place& from, const Place& to) {
  return Seconds((to.home ? from : to).tariff.transfer.per_byte * job.carried());
}

Seconds busy_seconds(const JobFigures& job, const Place& from, const Place& to) {
  const double for_cpus = from.home ? to.tariff.move_cpu.of(job.handled()) / from.cpus : 0;
  return Seconds(std::max<double>(link_seconds(job, from, to), for_cpus));
}

CpuSeconds break_even(const JobFigures& job, const Chooser::Step& step,
                      const PlacementSettings& settings) {
  return CpuSeconds(settings.payback * Chooser::cost_of_move(job, step) /
                    Chooser::gain_per_second(step));
}

double pace_of_next(const Place& place) { return 1 / slowness(place, place.rivals() + 1); }

}  // namespace drover
