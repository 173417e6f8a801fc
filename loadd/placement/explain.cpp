// `mosctl explain`: the nodes as they look for one job, and what follows.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "loadd/placement/balancer_state.h"

namespace drover {

namespace {

std::string note(const Place& place) {
  const double used =
      place.total_bytes > 0 ? std::clamp(1 - place.free_bytes / place.total_bytes, 0.0, 1.0) : 0;
  std::string words = fmt::format("{:.1f} threads on {:g} CPUs of speed {:.2f}",
                                  place.owner + place.guests, place.cpus, place.speed);
  if (place.slow_cpus > 0) words += fmt::format(" ({:g} slower)", place.slow_cpus);
  if (!place.home && place.owner > 0) words += fmt::format(", {:.1f} of them its own", place.owner);
  if (place.steal >= 0.005) words += fmt::format(", {:.0f} % stolen", 100 * place.steal);
  return words + fmt::format(", memory {:.0f} % used", 100 * used);
}

/// Of a CPU second at that `speed`. `place` is without the process.
std::string time_in_words(const Place& place, const Demand& demand, double speed) {
  const double rivals = place.rivals();
  const double computing = speed * slowness(place, rivals + demand.threads);
  const double calls = place.home ? 0 : demand.calls;
  const double of_others =
      rivals * (computing - speed * slowness(place, rivals)) / std::max(1.0, demand.threads);
  constexpr double kLeastNamed = 0.05;
  const double at_home = calls * place.tariff.call_cpu;
  return fmt::format("{:.1f} s on {} (others there lose {:.1f} s{})",
                     computing + calls * place.tariff.call, place.name, of_others,
                     at_home < kLeastNamed ? "" : fmt::format(", home works {:.1f} s", at_home));
}

std::string comparison(Place here, const Place& there, const Demand& demand) {
  take_away(here, demand);
  return "a CPU second takes " + time_in_words(there, demand, here.speed) + " and " +
         time_in_words(here, demand, here.speed);
}

double megabytes_a_second(const Place& place) {
  return 1 / (place.tariff.transfer.per_byte * kMegabyte);
}

std::string why_not_cheaper(const Demand& demand, const Chooser::Step& step,
                            const CostModel& costs) {
  const Place &here = *step.from, &there = *step.to.place;
  const double for_link = costs.of_link(there, demand), for_calls = costs.of_calls(there, demand);
  if (for_calls > step.to.cost / 2 && for_link > for_calls / 2)
    return fmt::format(
        "it would wait for the link: it needs {:.1f} MB for each CPU second, and all that is away "
        "shares {:.1f} MB/s",
        demand.file_bytes / kMegabyte, megabytes_a_second(there));
  const std::string compared = comparison(here, there, demand);
  if (for_calls > step.to.cost / 2)
    return "it makes many system calls, which would be forwarded home: " + compared;
  if (here.home && demand.threads > std::max(here.cpus, 1.0) && demand.threads > here.owner - 1 &&
      there.cpus <= here.cpus)
    return "no other node is better, and its threads can only move together: " + compared;
  return (step.to.cost >= step.here ? "no other node is better: "
                                    : "no other node is sufficiently better: ") +
         compared;
}

std::string why_not_yet(const JobFigures& job, const Demand& demand, const Chooser::Step& step,
                        const PlacementSettings& settings) {
  if (Chooser::comes_back(job, step))
    return fmt::format(
        "it would return home after {:.2f} s of CPU time: it executes programs, or makes system "
        "calls that can only run at home",
        job.stay.value_or(0));
  const double needed =
      settings.payback * Chooser::cost_of_move(job, step) / Chooser::gain_per_second(step);
  if (needed / demand.threads > std::max(settings.horizon, step.misplaced))
    return fmt::format(
        "copying its {:.0f} MB pays off only if the imbalance lasts {:.0f} s{}",
        job.carried() / kMegabyte, needed / demand.threads,
        settings.horizon_is_set ? ", which is beyond the horizon (mosctl tune)" : "");
  if (needed < std::abs(job.promised - job.lived) && !step.from->home)
    return fmt::format("{} has been better only for {:.0f} s", step.to.place->name, step.misplaced);
  const double transfer = link_seconds(job, *step.from, *step.to.place);
  const double work =
      step.to.place->tariff.move_cpu.of(job.carried()) * step.here * step.from->speed;
  if (step.from->home && transfer > work)
    return fmt::format("its {:.0f} MB would need the link for {:.1f} s, at {:.1f} MB/s",
                       job.carried() / kMegabyte, transfer, megabytes_a_second(*step.to.place));
  if (job.promised > job.lived)
    return fmt::format(
        "it is expected to end within {:.1f} s of CPU time; a move pays off with {:.1f} s",
        job.promised - job.lived, needed);
  return fmt::format("it has used {:.1f} s of CPU time; a move pays off after {:.1f} s", job.lived,
                     job.promised + needed);
}

}  // namespace

local::Explanation Balancer::explain(TimePoint now, const std::vector<KnownNode>& nodes,
                                     const std::vector<JobFigures>& jobs, pid_t pid) const {
  const State& s = *state_;
  local::Explanation out;
  const auto job = std::ranges::find(jobs, pid, &JobFigures::pid);
  if (job == jobs.end()) {
    out.set_verdict(fmt::format("{} is not a running job of this node", pid));
    return out;
  }
  Chooser chooser = s.chooser(nodes);
  const Demand demand = s.demand_of(*job, chooser);
  const Needs needs = s.needs(now, *job);
  const std::string where = s.view.place_of(*job);
  const Place* here = chooser.find(where);

  std::vector<local::Candidate> candidates;
  for (const Place& place : chooser.places()) {
    local::Candidate& candidate = candidates.emplace_back();
    candidate.set_node(place.name);
    candidate.set_note(note(place));
    if (&place == here) {
      candidate.set_note("current node: " + candidate.note());
      candidate.set_cost(chooser.costs().to_keep(place, demand));
      if (!place.believed) candidate.set_why_not("current node, but its load information is stale");
      continue;
    }
    candidate.set_why_not(chooser.why_not(place, needs));
    candidate.set_cost(chooser.costs().to_add(place, demand));
  }
  std::ranges::stable_sort(candidates, {}, [](const local::Candidate& candidate) {
    return std::pair(!candidate.why_not().empty(), candidate.cost());
  });
  for (local::Candidate& candidate : candidates) *out.add_candidates() = std::move(candidate);
  out.set_verdict(s.verdict(now, *job, demand, needs, chooser, here));
  return out;
}

local::TellPlacement Balancer::placement(TimePoint now, const std::vector<KnownNode>& nodes,
                                         const std::vector<JobFigures>& jobs) const {
  constexpr std::size_t kMostStays = 256;
  const State& s = *state_;
  local::TellPlacement out;
  Chooser chooser = s.chooser(nodes);
  const auto home = std::ranges::find_if(chooser.places(), &Place::home);
  if (home == chooser.places().end()) return out;
  out.set_cpus(home->whole_cpus(home->cpus));
  for (const Place& place : chooser.places()) {
    if (place.speed <= 0 || place.cpus <= 0) continue;
    const double busy = std::min(place.cpus, std::max(place.owner + place.guests, 1.0));
    (*out.mutable_speeds())[place.name] = place.speed / home->speed * place.whole_cpus(busy) / busy;
    (*out.mutable_cpus_by_node())[place.name] = place.cpus;
  }
  if (home->owner <= std::round(std::max(home->cpus, 1.0))) return out;
  out.set_crowded(true);
  for (const JobFigures& job : jobs) {
    if (job.where != home->name || out.stays().size() == kMostStays) continue;
    const Demand demand = s.demand_of(job, chooser);
    if (demand.threads == 0) continue;
    const std::string verdict = s.verdict(now, job, demand, s.needs(now, job), chooser, &*home);
    (*out.mutable_stays())[job.pid] =
        verdict.starts_with("stays") ? verdict.substr(verdict.find(": ") + 2, kMostBytesOfReason)
                                     : "it is waiting for its move";
  }
  return out;
}

std::string Balancer::State::verdict(TimePoint now, const JobFigures& job, const Demand& demand,
                                     const Needs& needs, Chooser& chooser,
                                     const Place* here) const {
  if (const auto order = orders.find(job.pid); order != orders.end())
    return "is moving to " + order->second.target;
  if (job.is_task) return "runs as a task: it is placed only if that is discarded";
  if (job.is_brief) return "is expected to end at once, as the tasks of its kind did";
  if (!job.settled) return "is moving or held: no decision is made for now";
  const std::string stays = "stays on " + job.where + ": ";
  if (job.never_automatic) return stays + "it is not moved automatically (mosrun -l, mosctl lock)";
  if (here == nullptr) return stays + "no load information for that node";
  if (here->draining && !here->home)
    return "leaves " + here->name + ", which is sending its guests away";
  if (!here->believed) return stays + "the load information for that node is stale";
  if (demand.threads == 0)
    return stays + fmt::format("it uses little CPU time ({:.2f} of a CPU)", job.cpus);
  const auto best = chooser.best(demand, needs, here, nullptr);
  if (!best) return stays + "no other node can take it: " + chooser.why_none(needs, here);
  if (view.placed_by_user(now, job, settings.settle))
    return stays + fmt::format("it was moved there manually less than {:g} s ago", settings.settle);
  Chooser::Step step = chooser.step(*here, demand, *best);
  step.misplaced = misplaced_for(job.pid);
  step.follows_siblings = here->home && job.has_sibling_away;
  if (!chooser.is_cheaper(step)) return stays + why_not_cheaper(demand, step, chooser.costs());
  if (here->home && !job.why_in_debt.empty()) return stays + job.why_in_debt;
  if (!chooser.pays(job, demand, step)) return stays + why_not_yet(job, demand, step, settings);
  return fmt::format("is about to move to {}: {}", best->place->name,
                     comparison(*here, *best->place, demand));
}

}  // namespace drover
