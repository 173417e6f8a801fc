#include "migrate/migrated/jobs/job_usage.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "common/local/protection.h"
#include "common/machine_memory.h"

namespace drover {
namespace {

std::uint64_t excess(std::uint64_t value, std::uint64_t over) {
  return value - std::min(value, over);
}

double in_seconds(std::uint64_t ns) { return static_cast<double>(ns) / 1e9; }

AloneEstimate::Work work_on(const std::string& node, const local::TellPlacement& cluster,
                            std::uint64_t cpu_ns, double threads) {
  const auto of_node = [&](const auto& figures) {
    return figures.contains(node) ? figures.at(node) : 1;
  };
  return {in_seconds(cpu_ns), std::max(threads, 1.0), of_node(cluster.speeds()),
          of_node(cluster.cpus_by_node())};
}

/// The few that matter of `home_ns`.
void add_largest_stays(const ReasonTally& stays, std::uint64_t home_ns, local::JobReport& report) {
  constexpr std::uint64_t kNegligibleOneIn = 20, kNegligibleNs = 100'000'000;
  constexpr int kMostReported = 5;
  for (local::JobReport::Stay& stay : stays.sorted()) {
    stay.set_cpu_ns(std::min(stay.cpu_ns(), home_ns));
    if (stay.cpu_ns() >= std::max(home_ns / kNegligibleOneIn, kNegligibleNs) &&
        report.stays_size() < kMostReported)
      *report.add_stays() = std::move(stay);
  }
}

/// Moves cost home more than serving does. With neither, the daemons and other programs remain.
Why what_takes_homes_cpus(const std::vector<JobUsage::Process>& processes,
                          const std::string& home) {
  Why why = Reason::kOtherWork;
  for (const JobUsage::Process& process : processes) {
    if (process.claim.node.empty()) return process.claim.stays;
    if (process.claim.node != home) why = Reason::kServed;
  }
  return why;
}

std::uint64_t in_ns(double seconds) {
  return static_cast<std::uint64_t>(std::llround(seconds * 1e9));
}

}  // namespace

void JobUsage::begin(const ProcessStatus& first) {
  is_whole_ = true;
  not_at_home_ns_ = kernel_ns_ = sampled_ns_ = first.cpu_ns + first.children_ns;
  seen_[first.pid] = {first.cpu_ns, first.children_ns};
}

void JobUsage::add_away(const Away& away) {
  not_at_home_ns_ += away.charged_ns;
  deputies_ns_ += away.deputy_ns;
  if (away.supervisor_ns > 0) (*totals_.mutable_drover_cpu_ns())[away.node] += away.supervisor_ns;
  Away& sum = unsampled_[{away.node, away.pid}];
  sum.cpu_ns += away.cpu_ns;
  sum.calls += away.calls;
  sum.round_trips += away.round_trips;
  sum.deputy_ns += away.deputy_ns;
  sum.supervisor_ns += away.supervisor_ns;
  if (away.cpu_ns == 0) return;
  (*totals_.mutable_cpu_ns())[away.node] += away.cpu_ns;
  last_free_ = sampled_;
  const auto seen = seen_.find(away.pid);
  const bool is_known = seen != seen_.end() && !seen->second.process.claim.waits.empty();
  ledger_.use(is_known ? seen->second.process.claim.waits.reason : Reason::kServed,
              in_seconds(away.cpu_ns));
}

// A deputy tells of such a move only at its end. Until then the process seemed to be asleep.
void JobUsage::add_forced_home(const ForcedHome& move) {
  local::JobReport::Incidents& all = *totals_.mutable_forced_home();
  all.set_count(all.count() + 1);
  all.set_last(fmt::format("{} ({}) by {}", move.pid, move.command, move.call));
  const double seconds = std::chrono::duration<double>(move.duration).count();
  ledger_.rebook(Reason::kFewProcesses, why_forced_home(move.call), move.command,
                 seconds * cpus_of_thread_);
  estimate_.add_wait(seconds);
}

void JobUsage::add_move(const local::Move& move) {
  const auto note = [&](local::JobReport::Incidents* incidents, const std::string& words) {
    incidents->set_count(incidents->count() + 1);
    incidents->set_last(fmt::format("{} ({}) {}", move.pid(), move.command(), words));
  };
  if (move.reason() == kReasonOfLoss)
    note(totals_.mutable_losses(), "on " + move.from());
  else if (move.reason() == kReasonOfRecovery && move.error().empty())
    note(totals_.mutable_recoveries(), "on " + move.to() + ", after the loss of " + move.from());
  else if (!move.error().empty())
    note(totals_.mutable_failed_moves(), "to " + move.to() + ": " + move.error());
  else
    totals_.set_moves(totals_.moves() + 1);
}

void JobUsage::add_task(pid_t pid, const local::TaskRun& task, const std::string& command,
                        const local::TellPlacement& cluster, std::uint64_t system_ns) {
  tasks_.add(task, command);
  if (task.state() == local::TaskRun::RUNNING) return estimate_.begin_task(pid, Clock::now());
  const std::uint64_t cpu_ns = task.state() == local::TaskRun::COMMITTED ? task.cpu_ns() : 0;
  if (task.state() == local::TaskRun::COMMITTED) (*totals_.mutable_cpu_ns())[task.node()] += cpu_ns;
  // What it has waited for may have changed while it ran.
  const double cpu_s = in_seconds(task.cpu_ns());
  const Reason waits =
      ledger_.booked_for(Reason::kWaitsForLink) > ledger_.booked_for(Reason::kServed)
          ? Reason::kWaitsForLink
          : Reason::kServed;
  if (task.state() == local::TaskRun::COMMITTED)
    ledger_.use(waits, cpu_s);
  else
    ledger_.rebook(waits, {Reason::kTaskDiscarded, "its task was discarded: " + task.why()},
                   command, cpu_s);
  // Its lookups and reads go through FUSE, and some calls stop for its tracer. That is part of its
  // time in the kernel, and nothing tells which.
  constexpr double kLeastOfSystem = 0.25, kMostOfSystem = 0.75;
  AloneEstimate::Work work = work_on(task.node(), cluster, cpu_ns, 1);
  work.least_overhead_s = kLeastOfSystem * in_seconds(std::min(system_ns, cpu_ns));
  work.overhead_s = kMostOfSystem * in_seconds(std::min(system_ns, cpu_ns));
  estimate_.end_task(pid, task.node(), work, Clock::now());
}

void JobUsage::sample(const Sample& sample, const std::string& home,
                      const local::TellPlacement& cluster, const ClusterLoad& load) {
  book(sample, home, cluster, load);
  if (cluster.is_link_full())
    estimate_.add_wait(std::chrono::duration<double>(sample.when - sampled_).count());
  const auto has_computed = [](const auto& away) { return away.second.cpu_ns > 0; };
  if (tasks_.any_runs() || std::ranges::any_of(unsampled_, has_computed)) last_busy_ = sample.when;
  add_unsampled_to(estimate_, cluster);
  unsampled_.clear();
  std::map<pid_t, Seen> seen;
  std::uint64_t living_ns = 0;
  for (const Process& process : sample.processes) {
    const ProcessStatus& status = process.status;
    const auto before = seen_.extract(status.pid);
    const std::uint64_t used_ns = excess(status.cpu_ns, before ? before.mapped().own_ns : 0);
    seen[status.pid] = {status.cpu_ns, status.children_ns, seen.contains(status.parent), used_ns,
                        process};
    sampled_ns_ += used_ns;
    if (used_ns > 0) last_busy_ = sample.when;
    living_ns += status.cpu_ns + status.children_ns;
    if (process.is_absent) estimate_.note_absence();
    if (!process.is_charged) count_at_home(process, used_ns, home, cluster);
  }
  for (const auto& [pid, gone] : seen_)
    if (!gone.has_parent) orphans_ns_ += gone.own_ns + gone.children_ns;
  kernel_ns_ = std::max({kernel_ns_, living_ns + orphans_ns_, sampled_ns_});

  // The rest was used by those that have ended: each at most at its last rate, if it was ever seen.
  const auto rest_ns = [&] {
    return std::min(excess(kernel_ns_, sampled_ns_ + unseen_ns_),
                    excess(kernel_ns_, not_at_home_ns_ + counted_ns_));
  };
  const auto count_rest = [&](const Process& process, std::uint64_t cpu_ns) {
    unseen_ns_ += cpu_ns;
    count_at_home(process, cpu_ns, home, cluster);
  };
  for (const auto& [pid, gone] : seen_)
    if (!gone.process.is_charged) count_rest(gone.process, std::min(gone.used_ns, rest_ns()));
  Process unseen{{}, sample.unseen_stay};
  unseen.status.threads = static_cast<unsigned>(std::ceil(cluster.cpus()));
  count_rest(unseen, rest_ns());

  seen_ = std::move(seen);
  sampled_ = sample.when;
  if (tasks_.any_runs() || std::ranges::none_of(sample.processes, &Process::is_stuck))
    last_free_ = sampled_;
  estimate_.advance(sampled_, sample.allowed_cpus > 0
                                  ? std::min(sample.allowed_cpus, cluster.cpus())
                                  : cluster.cpus());
}

double JobUsage::cpus_since_sample(const ProcessStatus& process) const {
  const auto seen = seen_.find(process.pid);
  const std::chrono::duration<double> passed = Clock::now() - sampled_;
  if (seen == seen_.end() || passed.count() <= 0) return 0;
  return std::min<double>(process.threads,
                          in_seconds(excess(process.cpu_ns, seen->second.own_ns)) / passed.count());
}

void JobUsage::describe(const std::string& home, const local::TellPlacement& cluster,
                        Clock::time_point end, local::JobReport& report) const {
  const std::uint64_t home_ns = excess(kernel_ns_, not_at_home_ns_);
  report.MergeFrom(totals_);
  if (!tasks_.empty()) *report.mutable_tasks() = tasks_.describe();
  if (tasks_.empty() && report.processes() > 1) {
    report.set_no_tasks_why(tasks_.why_none().words);
    report.set_no_tasks_code(tasks_.why_none().code());
  }
  report.set_partial(!is_whole_);
  report.set_peak_bytes(peak_bytes_);
  (*report.mutable_cpu_ns())[home] += home_ns;
  if (deputies_ns_ > 0) (*report.mutable_drover_cpu_ns())[home] += deputies_ns_;
  add_largest_stays(stays_, home_ns, report);
  if (is_whole_ && !tasks_.any_runs()) ledger_.describe(report);
  const auto bounds = seconds_alone(cluster, in_seconds(report.elapsed_ns()), end);
  if (!bounds) return report.set_no_estimate_why(bounds.error().message());
  report.set_least_alone_ns(in_ns(bounds->least_s));
  report.set_most_alone_ns(in_ns(bounds->most_s));
  if (const auto alone_s = bounds->estimate_s())
    report.set_alone_ns(in_ns(*alone_s));
  else
    report.set_no_estimate_why("processes waited while away, for their input or for Drover");
}

// The time until loadd has first told of the nodes is booked with the first sample after that.
void JobUsage::book(const Sample& sample, const std::string& home,
                    const local::TellPlacement& cluster, const ClusterLoad& load) {
  home_waits_ = std::ranges::any_of(sample.processes, &Process::waits_for_memory)
                    ? Why(Reason::kWaitsForMemory)
                    : what_takes_homes_cpus(sample.processes, home);
  cpus_of_thread_ = std::min(1.0, cluster.cpus());
  std::vector<CpuClaim> claims;
  for (const Process& process : sample.processes) {
    if (process.claim.cpus <= 0) continue;
    CpuClaim& claim = claims.emplace_back(process.claim);
    if (claim.node == home) claim.waits = home_waits_;
    if (claim.node.empty())
      estimate_.add_wait(std::chrono::duration<double>(sample.when - sampled_).count());
  }
  if (cluster.cpus_by_node().empty()) return;
  const std::chrono::duration<double> passed = sample.when - std::exchange(booked_, sample.when);
  const Reason of_width = sample.is_wide ? Reason::kCountsHome : Reason::kHomeWidth;
  if (sample.has_homes_width && !sample.is_wide) at_homes_width_ += sample.when - sampled_;
  ledger_.book(passed.count(), load, claims,
               sample.has_homes_width ? of_width : Reason::kFewProcesses);
}

std::string JobUsage::main_node() const {
  std::pair<std::uint64_t, std::string> most{counted_ns_, ""};
  for (const auto& [node, cpu_ns] : totals_.cpu_ns()) most = std::max(most, {cpu_ns, node});
  return most.second;
}

void JobUsage::count_at_home(const Process& process, std::uint64_t cpu_ns, const std::string& home,
                             const local::TellPlacement& cluster) {
  if (cpu_ns == 0) return;
  counted_ns_ += cpu_ns;
  stays_.add(process.stays, process.status.command, in_seconds(cpu_ns));
  if (!process.is_hollow) ledger_.use(home_waits_.reason, in_seconds(cpu_ns));
  AloneEstimate::Work work = work_on(home, cluster, cpu_ns, process.status.threads);
  if (process.is_hollow) work.overhead_s = work.cpu_s;
  estimate_.add(home, process.status.pid, work);
}

void JobUsage::add_unsampled_to(AloneEstimate& estimate,
                                const local::TellPlacement& cluster) const {
  // A call that its supervisor sees costs a thread two context switches, and cold caches. What
  // those take differs between machines by a factor of ten, but the supervisor pays them too,
  // beside its own work. Its time beyond so much for each call went into moves and snapshots.
  constexpr double kLeastOfSupervisor = 0.3, kMostOfSupervisor = 0.7,
                   kMostSupervisorPerCallS = 500e-6;
  for (const auto& [where, away] : unsampled_) {
    const auto& [node, pid] = where;
    const auto seen = seen_.find(pid);
    const auto round_trips = static_cast<double>(away.round_trips);
    AloneEstimate::Work work = work_on(
        node, cluster, away.cpu_ns, seen != seen_.end() ? seen->second.process.status.threads : 1);
    const double for_calls_s = std::min(kMostSupervisorPerCallS * static_cast<double>(away.calls),
                                        in_seconds(away.supervisor_ns));
    work.overhead_s = kMostOfSupervisor * for_calls_s;
    work.least_overhead_s = kLeastOfSupervisor * for_calls_s;
    // Only what a call has surely waited for may be taken off the upper bound: its supervisor, the
    // link, and its deputy, whose time beyond the supervisor's may be the work of the call itself.
    work.waited_s = for_calls_s + std::min(for_calls_s, in_seconds(away.deputy_ns));
    if (cluster.round_trips_s().contains(node))
      work.waited_s += round_trips * cluster.round_trips_s().at(node);
    estimate.add(node, pid, work);
    estimate.note_absence();
  }
}

Result<AloneEstimate::Bounds> JobUsage::seconds_alone(const local::TellPlacement& cluster,
                                                      double elapsed_s,
                                                      Clock::time_point end) const {
  if (!is_whole_) return refusal("migrated was restarted while the job ran");
  if (totals_.has_losses()) return refusal("the job has lost a process");
  if (tasks_.any_runs()) return refusal("its tasks tell their CPU time when they end");
  AloneEstimate estimate = estimate_;
  add_unsampled_to(estimate, cluster);
  if (!estimate.has_been_away()) return AloneEstimate::Bounds{elapsed_s, elapsed_s};
  if (cluster.cpus_by_node().empty()) return refusal("loadd has not told the nodes' speeds");
  if (peak_bytes_ > read_machine_memory().total)
    return refusal("it may not have fitted into memory");
  if (const auto bounds = estimate.bounds(elapsed_s, end)) return *bounds;
  return refusal("processes that it has left behind were still away");
}

}  // namespace drover
