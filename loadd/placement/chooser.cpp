#include "loadd/placement/chooser.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

namespace drover {

namespace {

/// Pre-copy leaves at most this share of the memory to be sent while the job stands still.
constexpr double kPausedShare = 0.25;

const Place& far_end(const Chooser::Step& step) {
  return step.to.place->home ? *step.from : *step.to.place;
}

/// Seconds of a move for which the job still runs.
double running_time(const JobFigures& job, const Chooser::Step& step) {
  return (1 - kPausedShare) * far_end(step).tariff.transfer.per_byte * job.carried();
}

}  // namespace

CpuSeconds cpu_time_left(const JobFigures& job) {
  return CpuSeconds(std::max(std::abs(job.promised - job.lived), job.lived / 4));
}

Why why_too_old(const Place& place, CpuLevel level) {
  if (place.home || place.level >= level) return {};
  return {Reason::kCpuLevel, fmt::format("has an {} CPU, but jobs use {} (mosrun --cpu)",
                                         cpu_level_name(place.level), cpu_level_name(level))};
}

Chooser::Chooser(const PlacementSettings& settings, std::vector<Place> places, LinkLoad link)
    : settings_(settings), places_(std::move(places)), costs_(settings, places_, link) {
  for (std::size_t i = 0; i < places_.size(); ++i) index_.emplace(places_[i].name, i);
}

Place* Chooser::find(const std::string& name) {
  const auto found = index_.find(name);
  return found == index_.end() ? nullptr : &places_[found->second];
}

void Chooser::move(const Demand& demand, Place& from, Place& to) {
  take_away(from, demand);
  add(to, demand);
  costs_.reroute(demand, to);
}

Why Chooser::why_not(const Place& place, const Needs& needs) const {
  if (!place.why_not.empty()) return place.why_not;
  if (Why why = why_too_old(place, needs.level); !why.empty()) return why;
  if (needs.only != nullptr && !needs.only->empty() &&
      std::ranges::find(*needs.only, place.name) == needs.only->end())
    return {Reason::kNotAllowed, "is not among the job's allowed nodes"};
  const auto own = needs.own_reservation ? needs.own_reservation(place) : std::nullopt;
  const double of_others = std::max(0.0, place.unused.bytes - own.value_or(0));
  const double reserved = of_others + settings_.memory_reserve * place.total_bytes;
  if (place.free_bytes - needs.room < reserved)
    return {
        Reason::kNoMemory,
        fmt::format("has too little memory: {:.0f} MB free, {:.0f} MB needed and {:.0f} reserved",
                    std::max(0.0, place.free_bytes) / kMegabyte, needs.room / kMegabyte,
                    reserved / kMegabyte)};
  const bool needs_free_cpus = needs.cpus > 0 ? !own : place.reserved.cpus > 0;
  if (const double free = free_cpus(place, settings_);
      needs_free_cpus && free < std::max(needs.cpus, 1.0))
    return {Reason::kNodeBusy, fmt::format("has too few CPUs: {:.0f} free, {:.0f} needed",
                                           std::max(0.0, free), std::max(needs.cpus, 1.0))};
  return needs.refused ? needs.refused(place) : Why();
}

Why Chooser::why_none(const Needs& needs, const Place* but) const {
  Why all;
  bool is_of_process = false;
  for (const Place& place : places_) {
    const bool is_open = place.why_not.empty();
    const bool decides = all.empty() || (is_open && !is_of_process);
    if (&place == but || (all.words.size() >= kEnoughWords && !decides)) continue;
    Why why = why_not(place, needs);
    if (place.home_keeps_jobs) return why;
    if (decides) all.reason = why.reason;
    is_of_process = is_of_process || is_open;
    all.words += (all.words.empty() ? "" : ", ") + place.name + " " + why.words;
  }
  return all.empty() ? Why(Reason::kNoNode, "there are no other nodes") : all;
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

Chooser::Step Chooser::step(const Place& from, const Demand& demand, Choice to) const {
  return {&from, costs_.to_keep(from, demand), to, costs_.of_calls(from, demand)};
}

bool Chooser::is_cheaper(const Step& step) const {
  return step.to.cost <= step.here * (1 - settings_.hysteresis);
}

bool Chooser::comes_back(const JobFigures& job, const Step& step) {
  const Place& to = *step.to.place;
  if (to.home || job.may_spawn_away) return false;
  return job.stay && *job.stay < cpu_time_left(job);
}

// Both ends work for it, and about equally. Their costs are for a second of the reference machine.
// That the job waits for its calls does not slow that work.
Seconds Chooser::cost_of_move(const JobFigures& job, const Step& step) {
  const Tariff& tariff = far_end(step).tariff;
  const double work = tariff.move_cpu.of(job.handled()) * step.from->speed;
  const double one_way = tariff.transfer.of(job.carried()) - running_time(job, step) +
                         job.first_lookups * tariff.round_trip +
                         work * (step.here - step.for_calls + step.to.cost);
  return Seconds(step.from->home && comes_back(job, step) ? 2 * one_way : one_way);
}

// The moves that spread a pool are one decision. The last of them gains little by itself, but
// without it the pool would wait for its slowest worker.
double Chooser::gain_per_second(const Step& step) {
  return step.from->speed * (step.here - (step.follows_siblings ? 0 : step.to.cost));
}

Seconds Chooser::gain(const JobFigures& job, const Demand& demand, const Step& step) const {
  double left = comes_back(job, step) ? job.stay.value_or(CpuSeconds()) : cpu_time_left(job);
  // Forwarded calls add to its CPU time, so that of earlier runs does not tell that it is nearly
  // done.
  if (step.for_calls > step.here / 2) left = std::max<double>(left, job.lived);
  // Until its memory has been sent, it runs where it is.
  left -= running_time(job, step) * demand.threads / std::max(1.0, step.here * step.from->speed);
  // A job that has been placed stays until it has lost what a move costs.
  const bool is_placed =
      !step.from->home || (!job.was_forced_home &&
                           job.since_move.value_or(Seconds(settings_.settle)) < settings_.settle);
  const double horizon = is_placed ? step.misplaced / std::max(1.0, step.to.cost * step.from->speed)
                                   : std::max<double>(settings_.horizon, step.misplaced);
  const double most = settings_.horizon_is_set ? std::min(horizon, settings_.horizon) : horizon;
  return Seconds(std::clamp(left, 0.0, most * demand.threads) * gain_per_second(step));
}

bool Chooser::pays(const JobFigures& job, const Demand& demand, const Step& step) const {
  return is_cheaper(step) && gain(job, demand, step) > settings_.payback * cost_of_move(job, step);
}

}  // namespace drover
