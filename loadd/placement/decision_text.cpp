#include "loadd/placement/decision_text.h"

#include <fmt/format.h>

#include <algorithm>

namespace drover {
namespace {

/// Of a CPU second at that `speed`. `place` is without the process.
std::string time_in_words(const Place& place, const Demand& demand, double speed) {
  const double rivals = place.rivals();
  const double computing = speed * slowness(place, rivals + demand.threads);
  const PerCpuSecond calls = place.home ? PerCpuSecond() : demand.calls;
  const double of_others =
      rivals * (computing - speed * slowness(place, rivals)) / std::max(1.0, demand.threads);
  constexpr double kLeastNamed = 0.05;
  const double at_home = calls * place.tariff.call_cpu;
  return fmt::format("{:.1f} s on {} (others there lose {:.1f} s{})",
                     computing + calls * place.tariff.call, place.name, of_others,
                     at_home < kLeastNamed ? "" : fmt::format(", home works {:.1f} s", at_home));
}

double megabytes_a_second(const Place& place) {
  return 1 / (place.tariff.transfer.per_byte * kMegabyte);
}

Place without_process(Place place, const Demand& demand) {
  take_away(place, demand);
  return place;
}

std::string debt_in_words(const Debt& debt) {
  return fmt::format(
      "{} moves have cost its home more than they saved; the next is tried after {:.1f} s of CPU "
      "time{}{}",
      debt.is_own ? "its" : "its program's", std::max<double>(0.1, debt.until_next_try),
      debt.obstacle.empty() ? "" : "; the last one failed: ", debt.obstacle.words);
}

}  // namespace

Why why_at_exec(const JobFigures& job) {
  return {Reason::kAtExec, fmt::format("at exec: its program usually takes {:.1f} s of CPU time",
                                       job.promised - job.lived)};
}

Why DecisionText::why() const {
  if (decision_.reason == Reason::kNoNode) {
    const Why none = chooser_.why_none(job_.needs, job_.place);
    return {none.reason, Why(Reason::kNoNode).words + ": " + none.words};
  }
  const std::optional<Debt>& debt = job_.job->debt;
  const bool has_failed = decision_.reason == Reason::kInDebt && debt && !debt->obstacle.empty();
  return {has_failed ? debt->obstacle.reason : decision_.reason, words()};
}

std::string DecisionText::words() const {
  const JobFigures& job = *job_.job;
  switch (decision_.reason) {
    case Reason::kDraining:
      return job_.place->name + " is sending its guests away";
    case Reason::kShortOfMemory:
      return job_.place->name + " is short of memory";
    case Reason::kLosingStay:
      return fmt::format("it costs its home more than it saves: {:.2f} s of CPU time",
                         job.lost_lately.value_or(CpuSeconds()));
    case Reason::kIdle:
      return fmt::format("it uses little CPU time ({:.2f} of a CPU)", job.cpus);
    case Reason::kPlacedByUser:
      return fmt::format("it was placed there manually, or by mosrun -b, less than {:g} s ago",
                         settings_.settle);
    case Reason::kInDebt:
      return debt_in_words(job.debt.value_or(Debt()));
    default:
      return decision_.step ? reason_of_step(*decision_.step) : Why(decision_.reason).words;
  }
}

std::map<std::string, double> DecisionText::figures() const {
  const JobFigures& job = *job_.job;
  std::map<std::string, double> all{{"threads", job_.demand.threads},
                                    {"used_cpu_s", job.lived},
                                    {"usual_cpu_s", job.promised},
                                    {"calls_per_cpu_s", job_.demand.calls},
                                    {"move_bytes", job.carried()}};
  if (!decision_.step) return all;
  all["cost_here"] = decision_.step->here;
  all["cost_there"] = decision_.step->to.cost;
  if (decision_.is_misplaced) all["pays_after_cpu_s"] = break_even(job, *decision_.step, settings_);
  return all;
}

std::string DecisionText::verdict() const {
  const std::string stays = "stays on " + job_.job->where + ": ";
  switch (decision_.reason) {
    case Reason::kIsMoving:
      return "is moving to " + job_.ordered_to;
    case Reason::kIsTask:
      return "runs as a task: it is placed only if that is discarded";
    case Reason::kIsBrief:
      return "is expected to end at once, as the tasks of its kind did";
    case Reason::kIsHeld:
      return "is moving or held: no decision is made for now";
    case Reason::kDraining:
      return "leaves " + job_.place->name + ", which is sending its guests away";
    case Reason::kManyCalls:
    case Reason::kThreadsTogether:
    case Reason::kNoBetterNode:
    case Reason::kTooLittleBetter:
      return stays + words() + ": " + comparison();
    default:
      if (decision_.target == nullptr) return stays + why().words;
      return fmt::format("is about to move to {}: {}", decision_.target->name,
                         decision_.step ? comparison() : words());
  }
}

std::string DecisionText::reason_of_step(const Chooser::Step& step) const {
  const JobFigures& job = *job_.job;
  const Place &from = *step.from, &to = *step.to.place;
  const double megabytes = job.carried() / kMegabyte;
  const CpuSeconds needed =
      decision_.is_misplaced ? break_even(job, step, settings_) : CpuSeconds();
  switch (decision_.reason) {
    case Reason::kLinkBound:
      return fmt::format(
          "it would wait for the link: it needs {:.1f} MB for each CPU second, and all that is "
          "away shares {:.1f} MB/s",
          job_.demand.file_bytes / kMegabyte, megabytes_a_second(to));
    case Reason::kWouldReturn:
      return fmt::format(
          "it would return home after {:.2f} s of CPU time: it executes programs, or makes system "
          "calls that can only run at home",
          job.stay.value_or(CpuSeconds()));
    case Reason::kCopyTooLong:
      return fmt::format(
          "copying its {:.0f} MB pays off only if the imbalance lasts {:.0f} s{}", megabytes,
          needed / job_.demand.threads,
          settings_.horizon_is_set ? ", which is beyond the horizon (mosctl tune)" : "");
    case Reason::kBetterTooBriefly:
    case Reason::kSettling:
      return fmt::format("{} has been better only for {:.0f} s", to.name, step.misplaced);
    case Reason::kLinkTooSlow:
      return fmt::format("its {:.0f} MB would need the link for {:.1f} s, at {:.1f} MB/s",
                         megabytes, link_seconds(job, from, to), megabytes_a_second(to));
    case Reason::kEndsSoon:
      return fmt::format(
          "it is expected to end within {:.1f} s of CPU time; a move pays off with {:.1f} s",
          cpu_time_left(job), needed);
    case Reason::kTooYoung:
      return fmt::format("it has used {:.1f} s of CPU time; a move pays off after {:.1f} s",
                         job.lived, job.promised + needed);
    default:
      return reason_to_move(from, to);
  }
}

std::string DecisionText::reason_to_move(const Place& from, const Place& to) const {
  switch (decision_.reason) {
    case Reason::kWaitsForLink:
      return "it waits for the link to " + from.name;
    case Reason::kCallsHome:
      return to.home ? "many of its system calls are forwarded home"
                     : to.name + " is closer to its home";
    case Reason::kOwnerIsBack:
      return from.name + " is needed for its own work";
    case Reason::kMoreMemory:
      return fmt::format("more free memory: {:.0f} MB on {}, {:.0f} MB on {}",
                         to.free_bytes / kMegabyte, to.name, from.free_bytes / kMegabyte,
                         from.name);
    case Reason::kLessLoad:
      return fmt::format("less load: {:.1f} threads on {}, {:.1f} on {}", to.owner + to.guests,
                         to.name, from.owner + from.guests, from.name);
    case Reason::kMoreCpuTime:
      return fmt::format("more CPU time: {:.2f} of a CPU on {}, {:.2f} on {}", pace_of_next(to),
                         to.name, pace_of_next(without_process(from, job_.demand)), from.name);
    default:
      return Why(decision_.reason).words;
  }
}

std::string DecisionText::comparison() const {
  if (!decision_.step) return "";
  const Place here = without_process(*decision_.step->from, job_.demand);
  return "a CPU second takes " + time_in_words(*decision_.step->to.place, job_.demand, here.speed) +
         " and " + time_in_words(here, job_.demand, here.speed);
}

}  // namespace drover
