#include "migrate/migrated/requests/process_reasons.h"

#include <algorithm>
#include <cmath>

#include "common/clock.h"
#include "migrate/migrated/moves/move_rules.h"

namespace drover {
namespace {

using std::chrono::steady_clock;

/// A process that uses less of a thread's CPU time is asleep, unless it makes so many round trips a
/// second.
constexpr double kLeastBusy = 0.05, kLeastRoundTrips = 20;
/// Its node has reported on a process by then, and loadd has judged one that is new.
constexpr std::chrono::milliseconds kKnownAfter{2500};

const Job* record_of(const Lineage::Member& member) {
  return member.has_record() ? member.job.get() : nullptr;
}

bool has_just_moved(const Job& job) { return steady_clock::now() - job.last_move < kKnownAfter; }

}  // namespace

// The state of one thread at the moment of a sample is right on average, also for processes that
// are too short to be seen twice. Of several threads only the CPU time tells.
CpuClaim ProcessReasons::claim_of(const ProcessStatus& process, const Lineage::Member& member,
                                  double cpus_at_home) const {
  const Job* const own = record_of(member);
  const double one = cpus_of_thread();
  CpuClaim claim{.node = settings_.node, .cpus = one, .command = process.command};
  const auto told = placement().busy_threads().find(process.pid);
  if (member.is_task()) {
    claim.node = member.tasks.back().node();
    if (member.tasks.back().state() != local::TaskRun::RUNNING) claim.cpus = 0;
  } else if (own != nullptr && own->moving()) {
    claim.node.clear();
  } else if (own != nullptr && own->away()) {
    claim.node = own->where;
    const bool is_busy = own->cpus_away >= kLeastBusy * one ||
                         own->calls_per_second >= kLeastRoundTrips || has_just_moved(*own);
    claim.cpus = is_busy ? one * std::max(1.0, std::round(own->cpus_away / one)) : 0;
  } else if (member.waits_for() != Reason::kNone) {
    claim.cpus = one;
  } else if (process.threads == 1) {
    if (process.state != 'R') claim.cpus = 0;
  } else if (told != placement().busy_threads().end()) {
    claim.cpus = std::min(one * told->second, std::max(placement().cpus(), one));
  } else if (process.state != 'R' && !placement().stays().contains(process.pid)) {
    claim.cpus = cpus_at_home;
  } else {
    claim.cpus = std::max(one, cpus_at_home);
  }
  return claim;
}

void ProcessReasons::add_reasons(JobUsage::Process& process, const Lineage::Member& member,
                                 const ClusterLoad& cluster, const Situation& home) {
  const Job* const own = record_of(member);
  CpuClaim& claim = process.claim;
  if (member.is_task()) {
    process.stays = Reason::kIsTask;
    claim.stays = Reason::kUneven;
    claim.waits = placement().is_link_full() ? Reason::kWaitsForLink : Reason::kServed;
  } else if (own != nullptr && own->moving()) {
    claim.stays = why_moving(*own);
    process.stays = process.is_hollow ? Reason::kServed : claim.stays;
  } else if (own != nullptr && own->away()) {
    process.stays = process.is_hollow ? Reason::kServed : Reason::kIsMoving;
    claim.stays = Reason::kUneven;
    claim.waits = why_waiting_away(*own, claim.cpus * cluster.share_on(claim.node));
  } else {
    process.stays = claim.stays = why_at_home(process, member, home);
  }
}

Why ProcessReasons::why_all_stay(const JobOptions& options, const Situation& home) {
  if (options.never_automatic) return options.run_on.empty() ? Why(Reason::kLocked) : Why();
  if (!home.has_loadd) return Reason::kNoLoadd;
  return home.is_crowded ? Why() : Why(Reason::kHomeHadCpu);
}

Why ProcessReasons::why_moving(const Job& job) const {
  if (!job.forced_by.empty()) return why_forced_home(job.forced_by);
  if (placement().is_link_full()) return Reason::kWaitsForLink;
  return job.moves == 0 ? Reason::kIsMoving : Reason::kMovedAgain;
}

// One that makes few calls, and leaves much of its CPU idle, waits for its siblings or its input.
Why ProcessReasons::why_waiting_away(const Job& job, double given_cpus) const {
  constexpr double kMostOfIt = 0.6;
  const auto round_trip = placement().round_trips_s().find(job.where);
  const double on_link = round_trip == placement().round_trips_s().end()
                             ? 0
                             : round_trip->second * job.calls_per_second;
  const double used = given_cpus > 0 ? job.cpus_away / given_cpus : 1;
  if (placement().is_link_full() || (used < 1 && on_link > (1 - used) / 2))
    return Reason::kWaitsForLink;
  const bool is_served =
      used >= kMostOfIt || job.calls_per_second >= kLeastRoundTrips || has_just_moved(job);
  return is_served ? Reason::kServed : Reason::kFewProcesses;
}

Why ProcessReasons::why_at_home(const JobUsage::Process& process, const Lineage::Member& member,
                                const Situation& home) {
  const Job& job = *jobs_.lineage().job_of(member);
  const Job* const own = record_of(member);
  const ProcessStatus& status = process.status;
  if (Why why = why_all_stay(job.options, home); !why.empty()) return why;
  const auto objections = objections_to_moving(
      status, settings_.may_leave(), member.waits_at_exec || (own != nullptr && own->deputy));
  if (!objections.empty() && status.state != 'Z')
    return {objections.front().reason, "it " + objections.front().words};
  if (own != nullptr && !own->last_refusal.empty()) return own->last_refusal;
  if (process.claim.cpus > 0)
    if (Why why = memory_.of(member.root->id, status); !why.empty()) return why;
  const Why decided = why_not_placed(status, member);
  // It would not be at home to be decided on, had it not been forced there.
  const bool was_forced = own != nullptr && !own->forced_by.empty();
  return was_forced && loss_of(decided.reason) != Loss::kOtherWork ? why_forced_home(own->forced_by)
                                                                   : decided;
}

Why ProcessReasons::why_not_placed(const ProcessStatus& process,
                                   const Lineage::Member& member) const {
  const auto words = placement().stays().find(process.pid);
  const auto code = placement().stay_codes().find(process.pid);
  if (words != placement().stays().end())
    return {code == placement().stay_codes().end() ? Reason::kOther : reason_named(code->second),
            words->second};
  if (member.waits_for() != Reason::kNone) return member.waits_for();
  if (member.has_record() && member.job->moves > 0) return Reason::kCameHome;
  if (std::chrono::nanoseconds(now_ns(CLOCK_REALTIME) - member.began_ns) < kKnownAfter)
    return Reason::kTooYoung;
  return {Reason::kIdle, "it was using little CPU time, or had just begun to use more"};
}

}  // namespace drover
