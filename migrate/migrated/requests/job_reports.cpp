#include "migrate/migrated/requests/job_reports.h"

#include <fmt/format.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "migrate/migrated/jobs/task_drivers.h"
#include "migrate/migrated/moves/move_messages.h"

namespace drover {

namespace {

constexpr std::chrono::seconds kLoaddTellsWithin{5};

struct SampledJob {
  JobUsage::Sample sample;
  std::vector<PeakMemory::Process> memory;
  cpu_set_t cpus{};
  bool may_be_narrow = false;  ///< it is not to spread, or consists of jobs of their own
};

/// ninja starts so many processes more than it has counted CPUs.
constexpr int kBeyondCount = 2;

bool is_spread(const JobUsage::Sample& sample, const std::string& home) {
  return std::ranges::count_if(sample.processes, [&](const JobUsage::Process& process) {
           return process.claim.cpus > 0 && process.claim.node != home;
         }) > kBeyondCount;
}

/// Its programs have probably counted home's CPUs.
bool is_as_wide_as_home(const JobUsage::Sample& sample, const local::TellPlacement& placement) {
  const double width = std::max(2.0, std::round(placement.cpus()));
  const auto busy = static_cast<double>(std::ranges::count_if(
      sample.processes, [](const JobUsage::Process& process) { return process.claim.cpus > 0; }));
  return busy >= width && busy <= width + kBeyondCount &&
         placement.idle_cpus_elsewhere() >= placement.cpus() / 2;
}

PeakMemory::Process memory_of_member(const ProcessStatus& status, const Lineage::Member& member) {
  if (!member.has_record() || !member.job->away())
    return {status.pid, status.parent, status.rss_bytes};
  const Job& own = *member.job;
  return {status.pid, status.parent, own.away_rss_bytes, own.where, own.away_file_bytes};
}

/// Whether it has kept home busy, and done less on all other nodes together.
bool has_mostly_stayed(const local::JobReport& report, const std::string& home) {
  std::uint64_t all_ns = 0;
  for (const auto& [node, ns] : report.cpu_ns()) all_ns += ns;
  return report.cpu_ns().at(home) > std::max(all_ns / 2, report.elapsed_ns() / 10);
}

}  // namespace

JobReports::JobReports(EventLoop& loop, const DaemonSettings& settings, JobRegistry& jobs)
    : settings_(settings), jobs_(jobs), timer_(loop.every(kPeriod, [this] { sample(); })) {
  placement_.set_cpus(static_cast<double>(sysconf(_SC_NPROCESSORS_ONLN)));
}

Status JobReports::take(const local::TellPlacement& placement) {
  const auto is_possible = [](double figure) { return figure > 1e-3 && figure < 1e5; };
  if (!is_possible(placement.cpus())) return malformed("invalid number of CPUs");
  for (const auto& [node, speed] : placement.speeds())
    if (!is_possible(speed)) return malformed("invalid speed");
  for (const auto& [node, cpus] : placement.cpus_by_node())
    if (!is_possible(cpus)) return malformed("invalid number of CPUs");
  const auto is_amount = [](const auto& entry) { return entry.second >= 0 && entry.second < 1e7; };
  if (!std::ranges::all_of(placement.other_threads(), is_amount) ||
      !std::ranges::all_of(placement.round_trips_s(), is_amount))
    return malformed("invalid load or round trip");
  placement_ = placement;
  told_at_ = EventLoop::Clock::now();
  return {};
}

local::JobReport JobReports::report(const JobRoot& root) {
  sample();
  local::JobReport report;
  report.set_processes(root.forgotten);
  TaskDrivers drivers;
  std::int64_t began_ns = now_ns(CLOCK_REALTIME), ended_ns = 0;
  for (const auto& [number, member] : jobs_.lineage().all()) {
    const bool belongs = root.first_member != 0 ? member.shell_command_number == root.first_member
                                                : member.root->is_part_of(root.id);
    if (member.foreign || !belongs) continue;
    report.set_processes(report.processes() + 1);
    drivers.add(member);
    began_ns = std::min(began_ns, member.began_ns);
    ended_ns = std::max(ended_ns, member.ended_ns);
    if (member.ended_ns != 0) continue;
    report.set_runs(true);
    // A process that outlives the first counts only up to the job's last work: Podman leaves one
    // behind that sleeps for ever.
    const auto idle = member.pid == root.pid ? std::chrono::nanoseconds(0)
                                             : EventLoop::Clock::now() - root.usage.last_busy();
    ended_ns = std::max(ended_ns, now_ns(CLOCK_REALTIME) - idle.count());
  }
  report.set_elapsed_ns(static_cast<std::uint64_t>(std::max(ended_ns, began_ns) - began_ns));
  const std::chrono::nanoseconds since_end(now_ns(CLOCK_REALTIME) - std::max(ended_ns, began_ns));
  root.usage.describe(settings_.node, placement_, EventLoop::Clock::now() - since_end, report);
  if (reason_named(report.no_tasks_code()) == Reason::kNoTaskParent &&
      has_mostly_stayed(report, settings_.node))
    report.set_task_driver(plain_words(drivers.busiest(placement_.cpus())));
  return report;
}

void JobReports::sample() {
  std::vector<Examined> all = examine_all();
  const ClusterLoad cluster = load_with(all);
  const ClusterLoad::Node& home = cluster.nodes.at(settings_.node);
  const ProcessReasons::Situation situation{
      EventLoop::Clock::now() - told_at_ <= kLoaddTellsWithin,
      placement_.crowded() || home.wanted > home.cpus + reasons_.cpus_of_thread() / 2};
  std::map<std::shared_ptr<JobRoot>, SampledJob> by_job;
  for (auto& [member, process] : all) {
    reasons_.add_reasons(process, *member, cluster, situation);
    cpu_set_t cpus{};
    sched_getaffinity(member->pid, sizeof cpus, &cpus);
    for (const auto& root : reports_with(member->root, member->shell_command)) {
      if (root->uid != process.status.owner()) continue;
      SampledJob& job = by_job[root];
      job.sample.unseen_stay =
          ProcessReasons::why_all_stay(jobs_.lineage().job_of(*member)->options, situation);
      const JobOptions& options = jobs_.lineage().job_of(*member)->options;
      job.may_be_narrow =
          job.may_be_narrow || options.never_automatic || root->id != member->root->id;
      job.sample.is_wide = job.sample.is_wide || options.is_wide;
      job.sample.processes.push_back(process);
      job.memory.push_back(memory_of_member(process.status, *member));
      CPU_OR(&job.cpus, &job.cpus, &cpus);
    }
  }
  for (auto& [root, job] : by_job) {
    job.sample.when = EventLoop::Clock::now();
    job.sample.allowed_cpus = CPU_COUNT(&job.cpus);
    if (job.sample.unseen_stay.empty()) job.sample.unseen_stay = Reason::kTooBrief;
    root->has_spread = root->has_spread || is_spread(job.sample, settings_.node);
    job.sample.has_homes_width = !job.may_be_narrow && !root->has_spread && situation.has_loadd &&
                                 is_as_wide_as_home(job.sample, placement_);
    root->usage.sample(job.sample, settings_.node, placement_, cluster);
    peaks_.add(root, job.memory);
    const auto stuck = std::ranges::find_if(job.sample.processes, &JobUsage::Process::is_stuck);
    // A job has one notice, and more workers would not help one whose workers cannot move.
    const bool is_stuck = stuck != job.sample.processes.end();
    if (is_stuck && root->usage.stuck_for() >= kStuckBeforeNotice)
      give_notice(*root, fmt::format("{} stays on {}: {}", plain_words(stuck->status.command),
                                     settings_.node, plain_words(stuck->stays.words)));
    else if (!is_stuck && root->usage.at_homes_width() >= kStuckBeforeNotice)
      give_notice(*root, fmt::format("the job fills {} while other nodes are idle; with mosrun "
                                     "--wide its programs would count those too",
                                     settings_.node));
  }
  peaks_.measure(placement_.cpus());
  reasons_.examine_memory();
}

/// Parents come before their children.
std::vector<JobReports::Examined> JobReports::examine_all() {
  auto members = jobs_.lineage().present();
  std::ranges::sort(members, {}, &Lineage::Member::number);
  if (members.empty() && !placement_.speeds().empty()) {
    told_at_ = EventLoop::Clock::now();
    placement_.clear_stays();
    placement_.clear_crowded();
    placement_.clear_is_link_full();
  }
  std::vector<Examined> all;
  for (const Lineage::Member* member : members)
    if (const auto status = sleepers_.read(member->pid);
        status && status->start_ticks <= member->start_ticks)
      all.push_back({member, examine(*status, *member)});
  return all;
}

JobUsage::Process JobReports::examine(const ProcessStatus& status,
                                      const Lineage::Member& member) const {
  const Job* const own = member.has_record() ? member.job.get() : nullptr;
  const bool is_away = own != nullptr && own->where != settings_.node;
  JobUsage::Process process{status};
  process.is_absent = (status.tracer != 0 && member.waits_for() == Reason::kNone) ||
                      (own != nullptr && own->moving());
  process.waits_for_memory = member.waits_for() == Reason::kWaitsForMemory;
  process.is_hollow = is_away && EventLoop::Clock::now() - own->last_move > kPeriod;
  process.is_charged = is_away && own->now.charged_cpu_ns > 0;
  process.is_stuck = !is_away && status.state != 'Z' && placement_.stays().contains(status.pid);
  process.claim = reasons_.claim_of(status, member, member.root->usage.cpus_since_sample(status));
  return process;
}

ClusterLoad JobReports::load_with(const std::vector<Examined>& processes) const {
  ClusterLoad cluster;
  cluster.nodes[settings_.node].cpus = placement_.cpus();
  if (processes.empty()) return cluster;
  for (const auto& [node, cpus] : placement_.cpus_by_node()) cluster.nodes[node].cpus = cpus;
  for (const std::string& node : placement_.silent_nodes())
    if (node != settings_.node) cluster.nodes.erase(node);
  const auto want = [&](const std::string& node, double cpus) {
    if (const auto found = cluster.nodes.find(node); found != cluster.nodes.end())
      found->second.wanted += cpus;
  };
  for (const auto& [node, threads] : placement_.other_threads())
    want(node, threads * reasons_.cpus_of_thread());
  for (const Examined& one : processes) want(one.process.claim.node, one.process.claim.cpus);
  cluster.sum_up();
  return cluster;
}

void JobReports::give_notice(JobRoot& root, const std::string& words) const {
  if (root.outermost || root.first_member != 0 || std::exchange(root.has_said_it_stays, true))
    return;
  const JobPtr job = jobs_.find(root.id);
  if (!job || job->options.never_automatic) return;
  const auto terminal = JobStderr::of(*job, Notice::kGoesOn);
  if (!terminal) return;
  terminal->say(fmt::format("drover: {}: {} (mosstat --report {})", root.pid, words, root.pid));
}

}  // namespace drover
