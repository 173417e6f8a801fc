#include "loadd/placement/round.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <unordered_map>
#include <unordered_set>

#include "loadd/placement/decision_text.h"
#include "loadd/placement/memory_relief.h"

namespace drover {

namespace {

/// All nodes are compared for so many jobs in one round at most.
constexpr std::size_t kMostCompared = 200;

/// A move that gains something is never quite ruled out.
constexpr double kLeastChance = 0.1;

/// Seconds. A deputy that needs a little longer lets the process run, and begins again.
constexpr double kHarmlessPause = 0.7;

constexpr Demand kAnyJob{.threads = 1};

class Round {
 public:
  Round(const PlacementSettings& settings, Chooser& chooser, std::vector<JudgedJob>& jobs,
        MoveBudget budget, std::mt19937_64& random)
      : settings_(settings),
        chooser_(chooser),
        jobs_(jobs),
        budget_(std::move(budget)),
        random_(random) {}

  void force(Reason reason);
  void relieve_memory();
  void balance(std::chrono::duration<double> vectors_age);

  std::vector<PlannedMove> moves;

 private:
  struct Candidate {
    JudgedJob* job;
    double gain;
  };

  std::vector<Candidate> candidates() const;
  std::unordered_map<const Place*, int> fair_shares(std::chrono::duration<double> vectors_age);
  double even_load() const;
  Chooser::Choice cheapest(const Place* but) const;
  Decision decide(const MovableJob& job);
  void consider(JudgedJob& job, int& allowed);
  /// False if there is no budget for it.
  bool move(const MovableJob& job, const Decision& decision);

  const PlacementSettings& settings_;
  Chooser& chooser_;
  std::vector<JudgedJob>& jobs_;
  MoveBudget budget_;  // with the moves that are planned
  std::mt19937_64& random_;
  std::unordered_set<const JobFigures*> gone_;
  std::unordered_set<std::uint64_t> spreading_;  // programs of which a run is to leave home
};

/// Makes the moves that have that reason. It searches for no place unless one is needed.
void Round::force(Reason reason) {
  for (const JudgedJob& job : jobs_) {
    if (job.place->home || gone_.contains(job.job) || budget_.is_full()) continue;
    if (decide_place(job, chooser_, settings_, [] { return std::nullopt; }).reason != reason)
      continue;
    if (const Decision decision = decide(job); decision.target != nullptr) move(job, decision);
  }
}

void Round::relieve_memory() {
  for (const MovableJob& job : jobs_)
    if (job.frees_memory && !gone_.contains(job.job) && !budget_.is_full())
      if (const Decision decision = decide(job); decision.target != nullptr) move(job, decision);
  std::unordered_map<const Place*, std::vector<const MovableJob*>> by_place;
  for (const MovableJob& job : jobs_) by_place[job.place].push_back(&job);
  for (const Place& place : chooser_.places()) {
    const auto found = by_place.find(&place);
    if (found == by_place.end() || !needs_memory_relief(place, found->second, settings_)) continue;
    for (std::vector<const MovableJob*>& there = found->second;;) {
      std::erase_if(there, [this](const MovableJob* job) { return gone_.contains(job->job); });
      const MovableJob* const next = next_to_free_memory(place, there, chooser_, settings_);
      if (next == nullptr) break;
      MovableJob job = *next;
      job.frees_memory = true;
      if (const Decision decision = decide(job); decision.target == nullptr || !move(job, decision))
        break;
    }
  }
}

void Round::balance(std::chrono::duration<double> vectors_age) {
  std::vector<Candidate> best_first = candidates();
  std::ranges::sort(best_first, std::greater{}, &Candidate::gain);
  if (best_first.size() > kMostCompared) best_first.resize(kMostCompared);
  auto allowed = fair_shares(vectors_age);
  for (const Candidate& candidate : best_first)
    if (!budget_.is_full()) consider(*candidate.job, allowed[candidate.job->place]);
}

/// The jobs for which the cheapest node would be cheaper, if they had no special needs.
std::vector<Round::Candidate> Round::candidates() const {
  std::vector<Candidate> found;
  const auto home = std::ranges::find_if(chooser_.places(), &Place::home);
  const Chooser::Choice from_home = cheapest(home != chooser_.places().end() ? &*home : nullptr);
  const Chooser::Choice from_elsewhere = cheapest(nullptr);
  for (JudgedJob& job : jobs_) {
    if (gone_.contains(job.job) || job.frees_memory) continue;
    const Chooser::Choice to = job.place->home ? from_home : from_elsewhere;
    const Decision rough = decide_place(job, chooser_, settings_, [&] {
      return to.place != nullptr ? std::optional(to) : std::nullopt;
    });
    if (!rough.is_misplaced || !rough.step) continue;
    job.is_misplaced.reset();
    found.push_back({&job, chooser_.gain(*job.job, job.demand, *rough.step) -
                               Chooser::cost_of_move(*job.job, *rough.step)});
  }
  return found;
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

Decision Round::decide(const MovableJob& job) {
  return decide_place(job, chooser_, settings_,
                      [&] { return chooser_.best(job.demand, job.needs, job.place, &random_); });
}

void Round::consider(JudgedJob& job, int& allowed) {
  if (job.place->home && spreading_.contains(job.job->program)) job.follows_siblings = true;
  const Decision decision = decide(job);
  job.is_misplaced = decision.is_misplaced;
  // Nobody else sends jobs home, so only the way to another node is shared with other homes.
  if (decision.target == nullptr || (!decision.target->home && allowed <= 0)) return;
  if (!move(job, decision)) return;
  moves.back().is_for_gain = true;
  if (job.place->home && job.job->program != 0) spreading_.insert(job.job->program);
  --allowed;
}

bool Round::move(const MovableJob& job, const Decision& decision) {
  Place &from = *job.place, &target = *decision.target;
  const double seconds = link_seconds(*job.job, from, target);
  const double busy = busy_seconds(*job.job, from, target);
  if (budget_.is_full() || !budget_.admits(from.name, busy)) return false;
  // On a crowded home others use the CPU during a pause, and rounds would take it from them.
  const bool at_once =
      from.home
          ? job.job->waits_for_memory || (from.owner >= from.cpus + 1 && seconds <= kHarmlessPause)
          : from.draining || owner_is_back(from) ||
                is_short_of_memory(from.free_bytes, from.total_bytes, settings_);
  moves.push_back(
      {job.job, &target, DecisionText(decision, job, chooser_, settings_).why(), at_once});
  gone_.insert(job.job);
  chooser_.move(job.demand, from, target);
  budget_.begin(job.job->pid, from.name, busy, /*is_planned=*/true);
  return true;
}

}  // namespace

std::vector<PlannedMove> plan_moves(const PlacementSettings& settings, Chooser& chooser,
                                    std::chrono::duration<double> vectors_age,
                                    std::vector<JudgedJob>& jobs, const MoveBudget& budget,
                                    std::mt19937_64& random) {
  Round round(settings, chooser, jobs, budget, random);
  round.force(Reason::kDraining);
  round.relieve_memory();
  round.force(Reason::kLosingStay);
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

}  // namespace drover
