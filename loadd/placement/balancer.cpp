#include "loadd/placement/balancer.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_set>
#include <utility>

#include "common/protocol.h"
#include "loadd/placement/balancer_state.h"
#include "loadd/placement/round.h"

namespace drover {

namespace {

/// A node that is to be spared counts as so many times slower: its jobs leave it even if it is
/// idle, and stay only if all others are that much busier.
constexpr double kSpared = 4;

/// A job of an unknown program is judged between two rounds from so many CPU seconds on, for so
/// many seconds.
constexpr double kHasShownItself = 0.05;
constexpr double kYoungFor = 3;

/// Seconds after which a node has told how much a job has used there, and how large it has grown.
/// Until then one that has left at its start looks cheap to move, and far from its end.
constexpr double kUnheardFor = 2.5;

/// Of a CPU at home, for each job that is away.
constexpr double kMostForServing = 0.25;

bool is_judged_between_rounds(const JobFigures& job) {
  if (!job.at_home || job.since_move) return job.at_home && job.was_forced_home;
  return job.was_forced_home || job.promised > job.lived ||
         (job.working.value_or(false) && job.lived >= kHasShownItself &&
          std::max(job.watched, job.lived) < kYoungFor);
}

}  // namespace

Balancer::Balancer(HomeNode home, PlacementSettings settings, std::uint64_t seed)
    : state_(std::make_unique<State>(std::move(home), settings, seed)) {}
Balancer::~Balancer() = default;
Balancer::Balancer(Balancer&&) noexcept = default;
Balancer& Balancer::operator=(Balancer&&) noexcept = default;

PlacementSettings& Balancer::settings() { return state_->settings; }
void Balancer::spare_home(bool spare) { state_->home.spare = spare; }

void Balancer::set_levels(CpuLevel own, CpuLevel usual) {
  state_->home.level = own;
  state_->home.usual_level = usual;
}

MeasuredCosts& Balancer::costs() { return state_->costs; }
StayAccounts& Balancer::accounts() { return state_->accounts; }

std::vector<MoveOrder> Balancer::decide(TimePoint now, const std::vector<KnownNode>& nodes,
                                        const std::vector<JobFigures>& jobs) {
  state_->view.update(now, nodes, jobs);
  state_->unfit_nodes.clear();
  return state_->decide(now, nodes, jobs, /*is_between_rounds=*/false);
}

std::vector<MoveOrder> Balancer::decide_for_started(TimePoint now,
                                                    const std::vector<KnownNode>& nodes,
                                                    const std::vector<JobFigures>& jobs) {
  state_->view.glance(now, nodes, jobs);
  return state_->decide(now, nodes, jobs, /*is_between_rounds=*/true);
}

std::vector<MoveOrder> Balancer::State::decide(TimePoint now, const std::vector<KnownNode>& nodes,
                                               const std::vector<JobFigures>& jobs,
                                               bool is_between_rounds) {
  std::unordered_set<pid_t> alive;
  alive.reserve(jobs.size());
  for (const JobFigures& job : jobs) {
    alive.insert(job.pid);
    // Of an order that has crossed the news.
    if (job.is_task || job.is_brief) refusals.forget(job.pid);
    for (const std::string& node : job.unfit_nodes) unfit_nodes[job.uid].insert(node);
  }
  refusals.keep(alive);
  budget.update(nodes, alive);
  std::erase_if(orders, [&](const auto& order) { return !alive.contains(order.first); });

  Chooser chooser = this->chooser(nodes);
  // What the nodes say is older than the choice of a place at the start.
  const auto is_unheard = [&](const JobFigures& job) {
    return !job.at_home && job.promised > 0 && job.since_move.value_or(kUnheardFor) < kUnheardFor;
  };
  const auto was_placed = [&](const JobFigures& job) {
    return (job.best && job.watched < settings.settle) ||
           view.placed_by_user(now, job, settings.settle);
  };
  std::vector<MovableJob> departures;
  for (const JobFigures& job : jobs)
    if (job.settled && !job.never_automatic && !job.is_brief && !orders.contains(job.pid) &&
        (!is_between_rounds || is_judged_between_rounds(job) ||
         !accounts.why_losing(job.pid).empty()))
      if (Place* place = chooser.find(view.place_of(job)))
        departures.push_back(
            {&job, place, demand_of(job), needs(now, job), was_placed(job), is_unheard(job)});
  if (!is_between_rounds) note_misplaced(departures, chooser);
  if (!is_between_rounds) note_speeds(chooser);

  std::vector<MoveOrder> planned;
  for (const PlannedMove& move :
       plan_moves(settings, chooser, mean_age(nodes), departures, budget, accounts, random)) {
    const std::string& target = move.target->name;
    view.ordered(now, *move.job, target);
    note_order(now, *move.job, target);
    planned.push_back(
        {move.job->pid, move.target->home ? "home" : target, move.reason, move.at_once});
  }
  return planned;
}

std::optional<MoveOrder> Balancer::place_at_exec(TimePoint now, const std::vector<KnownNode>& nodes,
                                                 const JobFigures& job) {
  State& s = *state_;
  if (s.orders.contains(job.pid)) return std::nullopt;
  s.view.started(now, job);
  Chooser chooser = s.chooser(nodes);
  const Place* const home = chooser.find(s.home.name);
  if (home == nullptr || !s.may_order(job.pid)) return std::nullopt;
  Place rest = *home;
  take_away(rest, s.view.demand(job));
  // Of home's other load one thread may be the short commands that its script has run before it.
  // The deputies are part of that load, but show in it only seconds later.
  const double others = s.view.others_at_home();
  const double each = std::min(kMostForServing, home->tariff.move_cpu.fixed / job.promised);
  rest.owner = std::max(0.0, rest.owner - others) +
               std::max({0.0, others - 1, each * s.view.threads_away()});
  const Place* const target = s.better_than_home(now, chooser, rest, job);
  if (target == nullptr) return std::nullopt;
  const double stake = target->tariff.move_cpu.of(job.at_stake());
  if (!job.best && !s.accounts.why_not(job.pid, stake).empty()) return std::nullopt;
  s.accounts.begin(job.pid, stake);
  s.view.ordered(now, job, target->name);
  s.note_order(now, job, target->name);
  return MoveOrder{job.pid, target->name,
                   fmt::format("at exec: its program usually takes {:.1f} s of CPU time",
                               job.promised - job.lived)};
}

bool Balancer::State::may_order(pid_t pid) const {
  return !orders.contains(pid) && !budget.is_full();
}

void Balancer::State::note_order(TimePoint now, const JobFigures& job, const std::string& target) {
  orders[job.pid] = {job.uid, target};
  budget.begin(now, job.pid, job.where, job.carried());
}

void Balancer::State::note_speeds(Chooser& chooser) {
  if (const Place* const own = chooser.find(home.name))
    for (const Place& place : chooser.places())
      accounts.set_speed(place.name, place.speed / own->speed);
}

// Reports are noisy, so one period without a cheaper node takes only a part away.
void Balancer::State::note_misplaced(const std::vector<MovableJob>& jobs, Chooser& chooser) {
  constexpr double kKeptPart = 0.9;
  misplaced.clear();
  for (const MovableJob& job : jobs) {
    if (settings.horizon_is_set || job.job->carried() < Demand::kLeastMisplacedBytes) continue;
    const auto best = chooser.best(job.demand, job.needs, job.place, nullptr);
    const double here = chooser.costs().to_keep(*job.place, job.demand);
    const double before = job.demand.misplaced_seconds;
    const bool lasts = best && best->cost <= here * (1 - settings.hysteresis);
    misplaced[job.job->pid] = lasts ? before + settings.balance_period : kKeptPart * before;
  }
}

Demand Balancer::State::demand_of(const JobFigures& job) const {
  Demand demand = view.demand(job);
  if (const auto found = misplaced.find(job.pid); found != misplaced.end())
    demand.misplaced_seconds = found->second;
  return demand;
}

const Place* Balancer::State::better_than_home(TimePoint now, Chooser& chooser,
                                               const Place& at_home, const JobFigures& job) {
  if (job.never_automatic) return nullptr;
  const Demand demand{1, job.calls,      static_cast<double>(job.memory),
                      0, job.file_calls, job.file_bytes};
  const auto best = chooser.best(demand, needs(now, job), chooser.find(home.name), &random);
  if (!best) return nullptr;
  const Chooser::Step step{&at_home, chooser.costs().to_add(at_home, demand), *best};
  return chooser.pays(job, demand, step) ? best->place : nullptr;
}

std::optional<std::string> Balancer::place_started(TimePoint now,
                                                   const std::vector<KnownNode>& nodes,
                                                   const JobFigures& job,
                                                   const std::string& run_on) {
  State& s = *state_;
  if (!s.may_order(job.pid)) return std::nullopt;
  Chooser chooser = s.chooser(nodes);
  const Place* const home = chooser.find(s.home.name);
  if (home == nullptr) return std::nullopt;
  const Needs needs = s.needs(now, job);
  std::string target;
  if (!run_on.empty()) {
    const Place* const named = chooser.find(run_on);
    if (named == nullptr || !named->why_not.empty() || !needs.refused(*named).empty())
      return std::nullopt;
    target = run_on;  // it will be seen to be there by its user's word
  } else {
    Place without = *home;
    take_away(without, s.view.demand(job));
    const Place* const better = s.better_than_home(now, chooser, without, job);
    if (better == nullptr) return std::nullopt;
    target = better->name;
    s.view.ordered(now, job, target);
  }
  s.note_order(now, job, target);
  return target;
}

void Balancer::move_ended(TimePoint now, pid_t pid, const Status& outcome) {
  State& s = *state_;
  const auto order = s.orders.find(pid);
  if (order == s.orders.end()) return;
  const auto& [uid, target] = order->second;
  if (outcome)
    s.refusals.accepted(pid, uid, target);
  else
    s.refusals.refused(now, pid, uid, target, outcome.error(), s.settings.refusal_rest);
  if (!outcome) s.accounts.failed(pid, outcome.error());
  s.view.ended(now, pid, outcome.ok());
  s.budget.end(now, pid, outcome.ok());
  s.orders.erase(order);
}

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
  state_->view.reserve(now, node, wanted.memory_bytes, pid);
}

void Balancer::job_ended(TimePoint now, pid_t pid) { state_->view.release(now, pid); }

void Balancer::forget_ended(TimePoint now, const std::function<bool(pid_t)>& exists) {
  state_->view.release_ended(now, exists);
}

std::vector<std::string> Balancer::why_not(const std::vector<KnownNode>& nodes) const {
  const Chooser chooser = state_->chooser(nodes);
  std::vector<std::string> reasons;
  for (const Place& place : chooser.places())
    reasons.push_back(place.why_not.empty() ? why_too_old(place, state_->home.usual_level)
                                            : place.why_not);
  return reasons;
}

Chooser Balancer::State::chooser(const std::vector<KnownNode>& nodes) const {
  std::vector<Place> places = view.places(nodes);
  const auto own = std::ranges::find(
      nodes, home.name, [](const KnownNode& known) -> const auto& { return known.vector.node; });
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    places[i].believed = places[i].home || believed(nodes[i], settings);
    places[i].tariff = costs.of(places[i].name, settings);
    places[i].shortcuts =
        own != nodes.end() && std::min(own->vector.speaks.newest, nodes[i].vector.speaks.newest) >=
                                  kFirstWithOrderedShortcuts;
    if (places[i].home && home.spare) places[i].speed /= kSpared;
    places[i].why_not = own == nodes.end() ? "this node does not know its own load yet"
                                           : why_closed(home, own->vector, nodes[i], settings);
    places[i].home_keeps_jobs = own == nodes.end() || (own->vector.stay && !places[i].home);
  }
  return {settings, std::move(places)};
}

Needs Balancer::State::needs(TimePoint now, const JobFigures& job) const {
  return {static_cast<double>(std::max(job.memory, job.room)), &job.only_nodes,
          [this, now, &job](const Place& place) -> std::string {
            if (place.home) return refusals.why_not_home(now, job.pid, place.name);
            if (std::ranges::find(job.unfit_nodes, place.name) != job.unfit_nodes.end())
              return "has a CPU that lacks an instruction which the program uses";
            return refusals.why_not(now, job.pid, job.uid, place.name);
          },
          job.level.value_or(home.level)};
}

namespace {

/// Of the nodes that are wanted, or of all.
std::string why_none(const WantedPlace& wanted, Chooser& chooser, const Needs& needs) {
  constexpr std::size_t kEnoughWords = 200;
  std::string why;
  const auto add = [&](const std::string& node, const std::string& reason) {
    if (why.size() < kEnoughWords) why += (why.empty() ? "" : ", ") + node + " " + reason;
  };
  for (const std::string& name : wanted.only_nodes) {
    const Place* const place = chooser.find(name);
    add(name, place ? chooser.why_not(*place, needs) : "is unknown");
  }
  if (wanted.only_nodes.size() == 1) return why;
  return "no node can take it: " + (why.empty() ? chooser.why_none(needs, nullptr) : why);
}

}  // namespace

Result<std::string> Balancer::State::choose(TimePoint now, const std::vector<KnownNode>& nodes,
                                            const WantedPlace& wanted, bool only_free) {
  view.update(now, nodes);
  Chooser chooser = this->chooser(nodes);
  const Demand demand{1, 0, static_cast<double>(wanted.memory_bytes)};
  const auto unfit = unfit_nodes.find(wanted.uid);
  const Needs needs{demand.memory, &wanted.only_nodes,
                    [&](const Place& place) -> std::string {
                      if (unfit != unfit_nodes.end() && unfit->second.contains(place.name))
                        return "has a CPU that lacks an instruction which a running job uses";
                      if (!only_free || has_room(place, settings)) return {};
                      return "is busy";
                    },
                    wanted.level.value_or(home.usual_level)};
  const auto best = chooser.best(demand, needs, nullptr, &random);
  if (!best) return refusal(why_none(wanted, chooser, needs));
  const Place* chosen = best->place;
  // Who starts at home need not be moved.
  if (const Place* at_home = chooser.find(home.name);
      at_home != nullptr && chooser.why_not(*at_home, needs).empty() &&
      chooser.costs().to_add(*at_home, demand) * (1 - settings.hysteresis) <= best->cost)
    chosen = at_home;
  return chosen->name;
}

}  // namespace drover
