#include "loadd/placement/round.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <unordered_map>
#include <unordered_set>

namespace drover {

namespace {

/// Of the memory that a node is to keep free; it is short below a half.
constexpr double kMostLead = 0.4;

/// All nodes are compared for so many jobs in one round at most.
constexpr std::size_t kMostCompared = 200;

/// A move that gains something is never quite ruled out.
constexpr double kLeastChance = 0.1;

/// Processes with less memory are not worth moving for it.
constexpr double kLeastRelief = 16 * kMegabyte;

/// A smaller gain, in parts of a CPU, is not what a process has moved for.
constexpr double kLeastPace = 0.01;

/// Seconds, for a job that computes.
constexpr double kHarmlessPause = 2;

constexpr Demand kAnyJob{1, 0, 0};

class Round {
 public:
  Round(const PlacementSettings& settings, Chooser& chooser, const std::vector<MovableJob>& jobs,
        MoveBudget budget, StayAccounts& accounts, std::mt19937_64& random)
      : settings_(settings),
        chooser_(chooser),
        jobs_(jobs),
        budget_(std::move(budget)),
        accounts_(accounts),
        random_(random) {}

  void leave_draining();
  void relieve_memory();
  void end_losing_stays();
  void balance(std::chrono::duration<double> vectors_age);

  std::vector<PlannedMove> moves;

 private:
  struct Hope {
    const MovableJob* job;
    double gain;
  };

  std::vector<Hope> hopes() const;
  std::unordered_map<const Place*, int> fair_shares(std::chrono::duration<double> vectors_age);
  double even_load() const;
  Chooser::Choice cheapest(const Place* but) const;
  void consider(const MovableJob& job, int& allowed);
  const MovableJob* best_to_leave(const Place& place, double missing) const;
  bool has_budget(const MovableJob& job) const;
  void move(const MovableJob& job, Place& target, std::string reason);

  const PlacementSettings& settings_;
  Chooser& chooser_;
  const std::vector<MovableJob>& jobs_;
  MoveBudget budget_;  // with the moves that are planned
  StayAccounts& accounts_;
  std::mt19937_64& random_;
  std::unordered_set<const MovableJob*> gone_;
};

bool owner_is_back(const Place& place) {
  return !place.home && owner_needs(place.cpus, place.owner, place.guests);
}

/// Waiting for home slows it down more than its node does.
bool calls_home_a_lot(const Place& from, const Demand& demand) {
  return !from.home &&
         demand.calls * from.tariff.call / from.speed > slowness(from, from.guests) / 2;
}

/// By the part of the cost that makes most of the difference.
std::string reason_to_leave(const MovableJob& job, const Chooser::Step& step,
                            const CostModel& costs) {
  const Place& from = *step.from;
  const Place& to = *step.to.place;
  const double half = (step.here - step.to.cost) / 2;
  if (costs.of_calls(from, job.demand) - costs.of_calls(to, job.demand) > half)
    return to.home ? "many of its system calls are forwarded home"
                   : to.name + " is closer to its home";
  if (owner_is_back(from)) return from.name + " is needed for its own work";
  Place left = from;
  take_away(left, job.demand);
  if (costs.of_memory(left, job.demand) - costs.of_memory(to, job.demand) > half)
    return fmt::format("more free memory: {:.0f} MB on {}, {:.0f} MB on {}",
                       to.free_bytes / kMegabyte, to.name, from.free_bytes / kMegabyte, from.name);
  const auto pace = [](const Place& place) { return 1 / slowness(place, place.rivals() + 1); };
  if (pace(to) < pace(left) + kLeastPace)
    return fmt::format("less load: {:.1f} threads on {}, {:.1f} on {}", to.owner + to.guests,
                       to.name, from.owner + from.guests, from.name);
  return fmt::format("more CPU time: {:.2f} of a CPU on {}, {:.2f} on {}", pace(to), to.name,
                     pace(left), from.name);
}

void Round::leave_draining() {
  for (const MovableJob& job : jobs_) {
    if (!job.place->draining || job.place->home) continue;
    if (!has_budget(job)) continue;
    const auto best = chooser_.best(job.demand, job.needs, job.place, &random_);
    // Home takes its own back whatever it has to do, unless it has just failed to.
    Place* target = best ? best->place : nullptr;
    for (Place& place : chooser_.places())
      if (target == nullptr && place.home && job.needs.refused(place).empty()) target = &place;
    if (target != nullptr) move(job, *target, job.place->name + " is sending its guests away");
  }
}

void Round::relieve_memory() {
  for (Place& place : chooser_.places()) {
    if (!place.believed) continue;
    const double wanted = settings_.memory_reserve * place.total_bytes;
    // Memory goes on filling while a job is sent, so a large one leaves earlier; but never from a
    // node that would take it.
    double lead = 0;
    for (const MovableJob& job : jobs_)
      if (job.place == &place && !place.home) lead = std::max(lead, job.demand.memory / 4);
    const double free = place.free_bytes - std::min(lead, kMostLead * wanted);
    if (!is_short_of_memory(free, place.total_bytes, settings_)) continue;
    while (place.free_bytes < wanted) {
      const MovableJob* job = best_to_leave(place, wanted - place.free_bytes);
      if (job == nullptr || !has_budget(*job)) break;
      const auto best = chooser_.best(job->demand, job->needs, &place, &random_);
      move(*job, *best->place, place.name + " is short of memory");
    }
  }
}

/// The smallest that is enough, or else the largest.
const MovableJob* Round::best_to_leave(const Place& place, double missing) const {
  const MovableJob* best = nullptr;
  for (const MovableJob& job : jobs_) {
    if (job.place != &place || gone_.contains(&job) || job.demand.memory < kLeastRelief) continue;
    if (!chooser_.best(job.demand, job.needs, &place, nullptr)) continue;
    const double memory = job.demand.memory;
    const bool better =
        best == nullptr ||
        (best->demand.memory < missing ? memory > best->demand.memory
                                       : missing <= memory && memory < best->demand.memory);
    if (better) best = &job;
  }
  return best;
}

void Round::end_losing_stays() {
  const auto home = std::ranges::find_if(chooser_.places(), &Place::home);
  if (home == chooser_.places().end()) return;
  for (const MovableJob& job : jobs_) {
    if (job.place->home || job.placed_by_user || gone_.contains(&job)) continue;
    std::string why = accounts_.why_losing(job.job->pid);
    if (!why.empty() && has_budget(job) && chooser_.why_not(*home, job.needs).empty())
      move(job, *home, std::move(why));
  }
}

void Round::balance(std::chrono::duration<double> vectors_age) {
  std::vector<Hope> hoping = hopes();
  std::ranges::sort(hoping, std::greater{}, &Hope::gain);
  auto allowed = fair_shares(vectors_age);
  std::size_t compared = 0;
  for (const Hope& hope : hoping) {
    if (budget_.is_full() || compared >= kMostCompared) return;
    if (!has_budget(*hope.job)) continue;
    int& left = allowed[hope.job->place];
    // Nobody else sends jobs home, and one that calls home gains by that however little load it is.
    if (left <= 0 && !calls_home_a_lot(*hope.job->place, hope.job->demand)) continue;
    ++compared;
    consider(*hope.job, left);
  }
}

/// The jobs that would gain by being on the cheapest node, if they had no special needs.
std::vector<Round::Hope> Round::hopes() const {
  std::vector<Hope> hopes;
  const Place* home = nullptr;
  for (const Place& place : chooser_.places())
    if (place.home) home = &place;
  const Chooser::Choice from_home = cheapest(home);
  const Chooser::Choice from_elsewhere = cheapest(nullptr);
  for (const MovableJob& job : jobs_) {
    if (gone_.contains(&job) || !job.place->believed) continue;
    if (job.place->home && job.demand.threads < settings_.least_cpu) continue;
    if ((job.placed_by_user || job.is_unheard) && !owner_is_back(*job.place)) continue;
    const Chooser::Step step{job.place, chooser_.costs().to_keep(*job.place, job.demand),
                             job.place->home ? from_home : from_elsewhere,
                             chooser_.costs().of_calls(*job.place, job.demand)};
    if (step.to.place == nullptr) continue;
    const double gain = chooser_.gain(*job.job, job.demand, step);
    if (!chooser_.pays(*job.job, job.demand, step)) continue;
    hopes.push_back({&job, gain - Chooser::cost_of_move(*job.job, step)});
  }
  return hopes;
}

/// How many jobs of ours may leave each node now. Others see the same idle nodes as we do, and have
/// jobs as eager: together, no more should leave than is too much where they are, and than the best
/// nodes can take. Each home moves its share of that, at random if it is a fraction, and less if
/// what it knows is old. A home that is alone in having too much knows all that matters.
std::unordered_map<const Place*, int> Round::fair_shares(
    std::chrono::duration<double> vectors_age) {
  const double level = even_load();
  const auto excess = [&](const Place& place) {
    return place.owner + place.guests - level * place.capacity();
  };
  std::unordered_map<const Place*, double> ours;
  for (const MovableJob& job : jobs_) ours[job.place] += job.demand.threads;
  std::unordered_map<const Place*, double> too_much;
  double all = 0;
  double own = 0;
  double room = 0;
  const double good = cheapest(nullptr).cost * (1 + settings_.near_best);
  for (const Place& place : chooser_.places()) {
    if (!place.believed) continue;
    all += std::max(0.0, excess(place));
    if (place.why_not.empty() && chooser_.costs().to_add(place, kAnyJob) <= good)
      room += std::max(0.0, -excess(place));
    const auto here = ours.find(&place);
    if (here == ours.end()) continue;
    const double part = place.home ? 1 : std::min(1.0, here->second / std::max(place.guests, 0.01));
    own += too_much[&place] = std::max(0.0, excess(place)) * part;
  }
  const double alone = all > 0 ? std::pow(own / all, 2) : 1;
  const double fresh = settings_.balance_period / (settings_.balance_period + vectors_age.count());
  const double chance = alone + (1 - alone) * fresh * (all > 0 ? std::min(1.0, room / all) : 1);
  std::unordered_map<const Place*, int> shares;
  for (const auto& [place, threads] : too_much) {
    const double share = std::max(kLeastChance, threads) * chance;
    const double whole = std::floor(share);
    const bool one_more = std::bernoulli_distribution(share - whole)(random_);
    shares[place] = owner_is_back(*place) ? std::numeric_limits<int>::max()
                                          : static_cast<int>(whole) + (one_more ? 1 : 0);
  }
  return shares;
}

/// Threads for each reference CPU, if all nodes had their part.
double Round::even_load() const {
  double threads = 0;
  double capacity = 0;
  for (const Place& place : chooser_.places()) {
    if (!place.believed) continue;
    threads += place.owner + place.guests;
    capacity += place.capacity();
  }
  return capacity > 0 ? threads / capacity : 0;
}

/// The best node but `but` for a job without special needs; no place if there is none.
Chooser::Choice Round::cheapest(const Place* but) const {
  Chooser::Choice least{nullptr, std::numeric_limits<double>::infinity()};
  for (Place& place : chooser_.places()) {
    if (!place.why_not.empty() || &place == but) continue;
    const double cost = chooser_.costs().to_add(place, kAnyJob);
    if (cost < least.cost) least = {&place, cost};
  }
  return least;
}

void Round::consider(const MovableJob& job, int& allowed) {
  const double here = chooser_.costs().to_keep(*job.place, job.demand);
  const auto best = chooser_.best(job.demand, job.needs, job.place, &random_);
  if (!best) return;
  const Chooser::Step step{job.place, here, *best,
                           chooser_.costs().of_calls(*job.place, job.demand)};
  if (!chooser_.pays(*job.job, job.demand, step)) return;
  // Who waits most of its time would wait elsewhere, too.
  const bool waits = job.demand.threads < settings_.least_cpu && !owner_is_back(*job.place);
  if (!best->place->home && (allowed <= 0 || waits)) return;
  const double stake = best->place->tariff.move_cpu.of(job.job->at_stake());
  if (job.place->home && !accounts_.why_not(job.job->pid, stake).empty()) return;
  move(job, *best->place, reason_to_leave(job, step, chooser_.costs()));
  --allowed;
}

bool Round::has_budget(const MovableJob& job) const {
  return !budget_.is_full() && budget_.admits(job.place->name, job.job->carried());
}

void Round::move(const MovableJob& job, Place& target, std::string reason) {
  const Place& from = *job.place;
  // On a crowded home others use the CPU during a pause, and rounds would take it from them.
  const bool at_once =
      from.home ? from.owner >= from.cpus + 1 &&
                      target.tariff.transfer.per_byte * job.job->carried() <= kHarmlessPause
                : from.draining || owner_is_back(from) ||
                      is_short_of_memory(from.free_bytes, from.total_bytes, settings_);
  moves.push_back({job.job, &target, std::move(reason), at_once});
  gone_.insert(&job);
  if (from.home) accounts_.begin(job.job->pid, target.tariff.move_cpu.of(job.job->at_stake()));
  take_away(*job.place, job.demand);
  add(target, job.demand);
  budget_.plan(job.job->pid, from.name, job.job->carried());
}

}  // namespace

std::vector<PlannedMove> plan_moves(const PlacementSettings& settings, Chooser& chooser,
                                    std::chrono::duration<double> vectors_age,
                                    const std::vector<MovableJob>& jobs, const MoveBudget& budget,
                                    StayAccounts& accounts, std::mt19937_64& random) {
  Round round(settings, chooser, jobs, budget, accounts, random);
  round.leave_draining();
  round.relieve_memory();
  round.end_losing_stays();
  round.balance(vectors_age);
  return std::move(round.moves);
}

std::chrono::duration<double> mean_age(const std::vector<KnownNode>& nodes) {
  std::chrono::duration<double> sum{0};
  double count = 0;
  for (const KnownNode& known : nodes)
    if (known.health == NodeHealth::kAlive) {
      sum += known.age;
      ++count;
    }
  return count > 0 ? sum / count : sum;
}

bool has_room(const Place& place, const PlacementSettings& settings) {
  const double threads = place.owner + place.guests + 1;
  return threads <= std::max(1.0, std::floor(place.cpus + 0.01)) + settings.queue_load;
}

}  // namespace drover
