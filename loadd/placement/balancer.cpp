#include "loadd/placement/balancer.h"

#include <algorithm>
#include <unordered_set>
#include <utility>

#include "common/placement/task_slots.h"
#include "loadd/placement/balancer_state.h"
#include "loadd/placement/decision_text.h"
#include "loadd/placement/round.h"

namespace drover {

namespace {

/// A node that is to be spared counts as so many times slower: its jobs leave it even if it is
/// idle, and stay only if all others are that much busier.
constexpr double kSpared = 4;

/// A job of an unknown program is judged between two rounds for so many seconds.
constexpr double kYoungFor = 3;

/// Seconds after which a node has told how much a job has used there, and how large it has grown.
/// Until then one that has left at its start looks cheap to move, and far from its end.
constexpr Seconds kUnheardFor{2.5};

bool is_judged_between_rounds(const JobFigures& job) {
  if (job.waits_for_memory) return true;
  if (!job.at_home || job.since_move) return job.at_home && job.was_forced_home;
  return job.was_forced_home || job.promised > job.lived ||
         (job.working.value_or(false) && job.lived >= kHasShownItself && job.watched < kYoungFor &&
          job.lived < kYoungFor);
}

}  // namespace

Balancer::Balancer(HomeNode home, PlacementSettings settings, std::uint64_t seed)
    : state_(std::make_unique<State>(std::move(home), settings, seed)) {}
Balancer::~Balancer() = default;
Balancer::Balancer(Balancer&&) noexcept = default;
Balancer& Balancer::operator=(Balancer&&) noexcept = default;

PlacementSettings& Balancer::settings() { return state_->settings; }
const PlacementSettings& Balancer::settings() const { return state_->settings; }
void Balancer::spare_home(bool spare) { state_->home.spare = spare; }

void Balancer::set_levels(CpuLevel own, CpuLevel usual) {
  state_->home.level = own;
  state_->home.usual_level = usual;
}

MeasuredCosts& Balancer::costs() { return state_->costs; }

void Balancer::take_tasks(const google::protobuf::Map<std::string, std::uint32_t>& tasks) {
  state_->view.take_tasks(tasks);
}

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

  if (std::ranges::none_of(jobs, &JobFigures::is_task)) task_load = {};
  moved_load = {};
  Chooser chooser = this->chooser(nodes);
  for (const JobFigures& job : jobs) {
    const Place* const place = chooser.find(view.place_of(job));
    if (place == nullptr || place->home || job.is_task) continue;
    moved_load.add(link_use(*place, view.demand(job)));
    chooser.costs().reroute(view.demand(job), *place);
  }
  const double period = is_between_rounds ? 0 : settings.balance_period;
  std::vector<JudgedJob> departures;
  for (const JobFigures& job : jobs) {
    if (is_between_rounds && !is_judged_between_rounds(job) && !job.lost_lately) continue;
    JudgedJob judged{situation_of(now, job, chooser)};
    judged.misplaced += Seconds(period);
    if (!why_not_placed(judged)) departures.push_back(std::move(judged));
  }

  std::vector<MoveOrder> planned;
  if (!is_between_rounds) planned = cancel_held_up(now, chooser, jobs);
  for (const PlannedMove& move :
       plan_moves(settings, chooser, mean_age(nodes), departures, budget, random)) {
    const JobFigures& job = *move.job;
    view.ordered(now, job, move.target->name);
    note_order(now, job, *chooser.find(job.where), *move.target);
    orders[job.pid].may_cancel = move.is_for_gain && job.where == home.name;
    planned.push_back(
        {job.pid, move.target->home ? "home" : move.target->name, move.why, move.at_once});
  }
  if (is_between_rounds) return planned;
  // A period in which it was well placed makes up for one in which it was not.
  misplaced.clear();
  for (const JudgedJob& job : departures) {
    const double before = job.misplaced - period;
    const double seconds = before + (job.is_misplaced ? (*job.is_misplaced ? period : -period) : 0);
    if (seconds > 0 && !orders.contains(job.job->pid)) misplaced[job.job->pid] = seconds;
  }
  return planned;
}

// A pool that leaves home without any work is waiting for each of these moves, so then all are
// given up. Those that still pay at the link's rate are ordered again.
std::vector<MoveOrder> Balancer::State::cancel_held_up(TimePoint now, Chooser& chooser,
                                                       const std::vector<JobFigures>& jobs) {
  std::vector<MoveOrder> cancelled;
  Place* const own = chooser.find(home.name);
  if (own == nullptr) return cancelled;
  const Place before = *own;
  const Place& judged = before.owner == 0 ? before : *own;
  const std::chrono::duration<double> measured_after(2 * settings.balance_period);
  for (const JobFigures& job : jobs) {
    const auto found = orders.find(job.pid);
    if (found == orders.end() || !found->second.may_cancel) continue;
    Ordered& order = found->second;
    Place* const target = chooser.find(order.target);
    const Demand demand = demand_of(job, chooser);
    if (target == nullptr || !target->tariff.is_link_full || now - order.when < measured_after ||
        judged.owner + 1 > std::max(1.0, judged.cpus) ||
        chooser.is_cheaper({&judged,
                            chooser.costs().to_add(judged, demand),
                            {target, chooser.costs().to_keep(*target, demand)}}))
      continue;
    order.may_cancel = false;
    order.is_cancelled = true;
    chooser.move(demand, *target, *own);
    cancelled.push_back(
        {.pid = job.pid,
         .target = "home",
         .why = {Reason::kLinkTooSlow, "its move waits for the link, and home has a CPU free"},
         .cancels = true});
  }
  return cancelled;
}

std::optional<MoveOrder> Balancer::place_at_exec(TimePoint now, const std::vector<KnownNode>& nodes,
                                                 const JobFigures& job) {
  State& s = *state_;
  if (s.orders.contains(job.pid)) return std::nullopt;
  s.view.started(now, job);
  Chooser chooser = s.chooser(nodes);
  const Place* const home = chooser.find(s.home.name);
  if (home == nullptr || !s.may_order(job.pid)) return std::nullopt;
  Place rest = s.home_at_exec(*home, s.view.demand(job).threads);
  const Place* const target = s.better_than_home(now, chooser, rest, job);
  if (target == nullptr) return std::nullopt;
  s.view.ordered(now, job, target->name);
  s.note_order(now, job, *home, *target);
  return MoveOrder{
      .pid = job.pid, .target = target->name, .why = why_at_exec(job), .at_exec = true};
}

// One thread of home's other load may be the short commands that a script has run before it.
Place Balancer::State::home_at_exec(Place place, double threads_of_jobs) const {
  place.owner = std::max(0.0, place.owner - threads_of_jobs - std::min(1.0, view.others_at_home()));
  return place;
}

// A node that its owner needs would discard the task, so there it costs more than anywhere. So does
// a CPU that is reserved.
local::Slots Balancer::slots(TimePoint now, const std::vector<KnownNode>& nodes,
                             const LinkLoad& tasks) {
  constexpr double kMostSlots = 1024, kCostIfNeeded = 1e6;
  State& s = *state_;
  s.task_load = tasks;
  s.view.update(now, nodes);
  Chooser chooser = s.chooser(nodes);
  local::Slots slots;
  slots.set_hysteresis(s.settings.hysteresis);
  *slots.mutable_moved() = s.moved_load.to_message();
  s.view.describe_jobs(slots);
  double at_home = 0;
  for (const auto& [job, threads] : slots.jobs()) at_home += threads.at_home();
  auto ours = s.view.tasks();
  auto reserved = s.view.job_reservations().totals();
  // Tasks are measured in seconds of CPUs like home's.
  const Place* const home = chooser.find(s.home.name);
  const double home_speed = home == nullptr ? 1 : home->speed * (s.home.spare ? kSpared : 1);
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const Place& now_there = chooser.places()[i];
    Place place = now_there.home ? s.home_at_exec(now_there, at_home) : now_there;
    take_away(place, {place.home ? 0 : ours[place.name]});
    local::Slots::Node& out = place.home ? *slots.mutable_home() : *slots.add_nodes();
    out.set_name(place.name);
    out.set_is_open(place.why_not.empty() && why_too_old(place, s.home.usual_level).empty());
    out.set_cpus(place.cpus);
    // taskd counts the memory of its own tasks itself.
    const double free = static_cast<double>(nodes[i].vector.load.free_bytes) - place.unused.bytes +
                        reserved[place.name].unused_bytes_of_tasks;
    if (place.total_bytes > 0) out.set_free_bytes(static_cast<std::uint64_t>(std::max(free, 0.0)));
    out.set_seconds_per_byte(place.tariff.transfer.per_byte);
    out.set_round_trip_s(place.tariff.round_trip);
    for (; out.costs_size() < std::min(most_tasks(place.cpus), kMostSlots); add(place, {})) {
      const bool is_reserved = place.reserved.cpus > 0 && free_cpus(place, s.settings) < 1;
      const bool is_needed =
          !place.home && (is_reserved || owner_needs(place.cpus, place.owner, place.guests + 1));
      const double cost = chooser.costs().to_add(place, {}) * home_speed;
      out.add_costs(static_cast<float>(cost * (is_needed ? kCostIfNeeded : 1)));
    }
  }
  return slots;
}

bool Balancer::State::may_order(pid_t pid) const {
  return !orders.contains(pid) && !budget.is_full();
}

void Balancer::State::note_order(TimePoint now, const JobFigures& job, const Place& from,
                                 const Place& target) {
  orders[job.pid] = {job.uid, target.name, now};
  budget.begin(job.pid, from.name, busy_seconds(job, from, target));
  moved_load.add(link_use(target, view.demand(job)));
}

Demand Balancer::State::demand_of(const JobFigures& job, Chooser& chooser) const {
  Demand demand = view.demand(job);
  if (const Place* const place = chooser.find(view.place_of(job)))
    demand.link_use = link_use(*place, demand);
  return demand;
}

MovableJob Balancer::State::situation_of(TimePoint now, const JobFigures& job,
                                         Chooser& chooser) const {
  MovableJob all{&job, chooser.find(view.place_of(job)), demand_of(job, chooser), needs(now, job)};
  if (const auto order = orders.find(job.pid); order != orders.end())
    all.ordered_to = order->second.target;
  all.placed_by_user =
      (job.best && job.watched < settings.settle) || view.placed_by_user(now, job, settings.settle);
  // What the nodes say is older than the choice of a place at the start.
  all.is_unheard =
      !job.at_home && job.promised > 0 && job.since_move.value_or(kUnheardFor) < kUnheardFor;
  all.follows_siblings = all.place != nullptr && all.place->home && job.has_sibling_away;
  all.frees_memory = job.waits_for_memory;
  all.misplaced = Seconds(misplaced_for(job.pid));
  return all;
}

double Balancer::State::misplaced_for(pid_t pid) const {
  const auto found = misplaced.find(pid);
  return found == misplaced.end() ? 0 : found->second;
}

const Place* Balancer::State::better_than_home(TimePoint now, Chooser& chooser, Place& at_home,
                                               const JobFigures& job) {
  const Demand demand{1,  job.calls,      static_cast<double>(job.memory),
                      {}, job.file_calls, job.file_bytes};
  const MovableJob starting{.job = &job,
                            .place = &at_home,
                            .demand = demand,
                            .needs = needs(now, job),
                            .is_starting = true};
  const auto search = [&] {
    return chooser.best(demand, starting.needs, chooser.find(home.name), &random);
  };
  return decide_place(starting, chooser, settings, search).target;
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
  const Place* target = nullptr;
  if (!run_on.empty()) {
    target = chooser.find(run_on);  // it will be seen to be there by its user's word
    if (target == nullptr || !target->why_not.empty() || !needs.refused(*target).empty())
      return std::nullopt;
  } else {
    Place without = *home;
    take_away(without, s.view.demand(job));
    target = s.better_than_home(now, chooser, without, job);
    if (target == nullptr) return std::nullopt;
    s.view.ordered(now, job, target->name);
  }
  s.note_order(now, job, *home, *target);
  return target->name;
}

void Balancer::move_ended(TimePoint now, pid_t pid, const Status& outcome) {
  State& s = *state_;
  const auto order = s.orders.find(pid);
  if (order == s.orders.end()) return;
  const State::Ordered& made = order->second;
  if (outcome)
    s.refusals.accepted(pid, made.uid, made.target);
  else if (!made.is_cancelled)
    s.refusals.refused(now, pid, made.uid, made.target, outcome.error(), s.settings.refusal_rest);
  s.view.ended(now, pid, outcome.ok());
  s.budget.end(pid);
  s.orders.erase(order);
}

void Balancer::job_ended(TimePoint now, pid_t pid) { state_->view.release(now, pid); }

void Balancer::forget_ended(TimePoint now, const std::function<bool(pid_t)>& exists) {
  state_->view.release_ended(now, exists);
}

std::vector<std::string> Balancer::why_not(const std::vector<KnownNode>& nodes) const {
  const Chooser chooser = state_->chooser(nodes);
  std::vector<std::string> reasons;
  for (const Place& place : chooser.places())
    reasons.push_back(place.why_not.empty() ? why_too_old(place, state_->home.usual_level).words
                                            : place.why_not.words);
  return reasons;
}

Chooser Balancer::State::chooser(const std::vector<KnownNode>& nodes) const {
  std::vector<Place> places = view.places(nodes);
  const auto own = std::ranges::find(
      nodes, home.name, [](const KnownNode& known) -> const auto& { return known.vector.node; });
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    places[i].believed = places[i].home || believed(nodes[i], settings);
    places[i].tariff = costs.of(places[i].name, settings);
    if (places[i].home && home.spare) places[i].speed /= kSpared;
    places[i].why_not = own == nodes.end()
                            ? Why(Reason::kStaleLoad, "this node does not know its own load yet")
                            : why_closed(home, own->vector, nodes[i], settings);
    places[i].home_keeps_jobs = own == nodes.end() || (own->vector.stay && !places[i].home);
  }
  LinkLoad link = moved_load;
  link += task_load;
  return {settings, std::move(places), link};
}

Needs Balancer::State::needs(TimePoint now, const JobFigures& job) const {
  return {
      static_cast<double>(std::max(job.memory, job.room)),
      &job.only_nodes,
      [this, now, &job](const Place& place) -> Why {
        if (place.home) return refusals.why_not_home(now, job.pid, place.name);
        if (std::ranges::find(job.unfit_nodes, place.name) != job.unfit_nodes.end())
          return {Reason::kNodeUnfit, "has a CPU that lacks an instruction which the program uses"};
        Why why = refusals.why_not(now, job.pid, job.uid, place.name);
        // The pause of a process that waits for memory is not limited.
        return job.waits_for_memory && why.reason == Reason::kPauseTooLong ? Why() : why;
      },
      job.level.value_or(home.level),
      job.reserved.cpus,
      [this, &job](const Place& place) {
        return view.job_reservations().unused_bytes(job.root_pid, place.name);
      }};
}

}  // namespace drover
