#include "loadd/placement/chooser.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

namespace drover {

namespace {

/// Right after a move the next one has to gain so many times more than later.
constexpr double kUnsettled = 5;

/// The payback is for errors, above all in how long a process will run. So much of it is left where
/// earlier runs of its program tell that, or its own last stays.
constexpr double kDoubtIfKnown = 0.2;

/// CPU seconds for which it is expected to run on: until it has taken as long as programs of its
/// name do, or as long again as it has run beyond that.
double cpu_time_left(const JobFigures& job) {
  constexpr double kLeastPart = 0.25;
  return std::max(std::abs(job.promised - job.lived), kLeastPart * job.lived);
}

const Place& far_end(const Chooser::Step& step) {
  return step.to.place->home ? *step.from : *step.to.place;
}

/// It mostly waits for its calls while home has a CPU free: to bring it back cannot be a mistake.
bool waits_for_idle_home(const Chooser::Step& step) {
  constexpr double kServing = 0.5;  // threads
  const Place& to = *step.to.place;
  return to.home && step.for_calls > step.here / 2 && to.owner + kServing < std::max(1.0, to.cpus);
}

/// Seconds of a move for which the job still runs. Only nodes with shortcuts can pre-copy.
double running_time(const JobFigures& job, const Chooser::Step& step) {
  const Place& node = far_end(step);
  if (!node.shortcuts) return 0;
  return (1 - node.tariff.paused_share) * node.tariff.transfer.per_byte * job.carried();
}

}  // namespace

std::string why_too_old(const Place& place, CpuLevel level) {
  if (place.home || place.level >= level) return {};
  return fmt::format("has an {} CPU, but jobs use {} (mosrun --cpu)", cpu_level_name(place.level),
                     cpu_level_name(level));
}

Chooser::Chooser(const PlacementSettings& settings, std::vector<Place> places)
    : settings_(settings), places_(std::move(places)), costs_(settings, places_) {
  for (std::size_t i = 0; i < places_.size(); ++i) index_.emplace(places_[i].name, i);
}

Place* Chooser::find(const std::string& name) {
  const auto found = index_.find(name);
  return found == index_.end() ? nullptr : &places_[found->second];
}

std::string Chooser::why_not(const Place& place, const Needs& needs) const {
  if (!place.why_not.empty()) return place.why_not;
  if (std::string why = why_too_old(place, needs.level); !why.empty()) return why;
  if (needs.only != nullptr && !needs.only->empty() &&
      std::ranges::find(*needs.only, place.name) == needs.only->end())
    return "is not among the job's allowed nodes";
  if (place.free_bytes - needs.room < settings_.memory_reserve * place.total_bytes)
    return fmt::format(
        "has too little memory: {:.0f} MB free, {:.0f} MB needed and {:.0f} reserved",
        std::max(0.0, place.free_bytes) / kMegabyte, needs.room / kMegabyte,
        settings_.memory_reserve * place.total_bytes / kMegabyte);
  return needs.refused ? needs.refused(place) : std::string();
}

std::string Chooser::why_none(const Needs& needs, const Place* but) const {
  constexpr std::size_t kEnoughWords = 200;
  std::string why;
  for (const Place& place : places_) {
    if (&place == but || why.size() >= kEnoughWords) continue;
    std::string reason = why_not(place, needs);
    if (place.home_keeps_jobs) return reason;
    why += (why.empty() ? "" : ", ") + place.name + " " + reason;
  }
  return why.empty() ? "there are no other nodes" : why;
}

std::optional<Chooser::Choice> Chooser::best(const Demand& demand, const Needs& needs,
                                             const Place* but, std::mt19937_64* random) {
  std::vector<Choice> able;
  for (Place& place : places_)
    if (&place != but && why_not(place, needs).empty())
      able.push_back({&place, costs_.to_add(place, demand)});
  if (able.empty()) return std::nullopt;
  const double least = std::ranges::min(able, {}, &Choice::cost).cost;
  std::erase_if(able, [&](const Choice& choice) {
    return choice.cost > least * (random != nullptr ? 1 + settings_.near_best : 1);
  });
  if (random == nullptr) return able.front();
  return able[std::uniform_int_distribution<std::size_t>(0, able.size() - 1)(*random)];
}

bool Chooser::comes_back(const JobFigures& job, const Step& step) {
  const Place& to = *step.to.place;
  if (to.home || (to.shortcuts && job.may_spawn_away)) return false;
  return job.stay && *job.stay < cpu_time_left(job);
}

// Both ends work for it, and about equally. Their costs are for a second of the reference machine.
// That the job waits for its calls does not slow that work.
double Chooser::cost_of_move(const JobFigures& job, const Step& step) {
  const Tariff& tariff = far_end(step).tariff;
  const double work = tariff.move_cpu.of(job.carried()) * step.from->speed;
  const double one_way = tariff.transfer.of(job.carried()) - running_time(job, step) +
                         work * (step.here - step.for_calls + step.to.cost);
  return step.from->home && comes_back(job, step) ? 2 * one_way : one_way;
}

double Chooser::gain(const JobFigures& job, const Demand& demand, const Step& step) const {
  double left = comes_back(job, step) ? job.stay.value_or(0) : cpu_time_left(job);
  // Forwarded calls add to its CPU time, so that of earlier runs does not tell that it is nearly
  // done.
  if (waits_for_idle_home(step)) left = std::max(left, job.lived);
  // Until its memory has been sent, it runs where it is.
  const double before = running_time(job, step) * demand.threads / std::max(1.0, step.here);
  // An imbalance, too, is expected to last as long again.
  const double horizon = std::max(settings_.horizon, demand.misplaced_seconds);
  const double work = std::clamp(left * step.from->speed - before, 0.0, horizon * demand.threads);
  return work * (step.here - step.to.cost);
}

double Chooser::wanted_gain(const JobFigures& job, const Step& step) const {
  // Nobody else wants the CPU time that this move takes, unlike that of the moves that were
  // measured.
  if (waits_for_idle_home(step)) {
    return std::min(far_end(step).tariff.transfer.of(job.carried()),
                    settings_.freeze + job.carried() / (settings_.bandwidth * 1e6));
  }
  double times = settings_.payback;
  if (job.promised > job.lived || job.was_forced_home) times = 1 + (times - 1) * kDoubtIfKnown;
  if (job.since_move && *job.since_move < settings_.settle && !job.was_forced_home)
    times *= 1 + (kUnsettled - 1) * (1 - *job.since_move / settings_.settle);
  return times * cost_of_move(job, step);
}

bool Chooser::pays(const JobFigures& job, const Demand& demand, const Step& step) const {
  if (step.to.cost > step.here * (1 - settings_.hysteresis)) return false;
  return gain(job, demand, step) > wanted_gain(job, step);
}

}  // namespace drover
