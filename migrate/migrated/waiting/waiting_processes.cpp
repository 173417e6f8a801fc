#include "migrate/migrated/waiting/waiting_processes.h"

#include <sys/sysinfo.h>
#include <unistd.h>

#include <algorithm>

#include "common/clock.h"
#include "common/process/proc_stat.h"
#include "common/process/time/cpu_time.h"
#include "migrate/memory_limits.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kShortestPeriod{50}, kUsualPeriod{100}, kLongestPeriod{1000};
/// A pool is born within so long of a job's last start.
constexpr std::chrono::seconds kBirthsFor{2};
/// What one CPU can fill in a second, with huge pages.
constexpr double kMostBytesPerCpuSecond = 3e9;
/// An order has to fit into one packet.
constexpr int kMostHeld = 2000;

/// Home's desktop, its file cache and the moves themselves live on this. Where other programs have
/// most of the memory, a job still gets most of what is left.
double reserve_of(const MemoryDomain& domain, double taken_by_job) {
  const double left = static_cast<double>(domain.available) + taken_by_job;
  return std::clamp(std::min(static_cast<double>(domain.total) / 8, left / 4), 32e6, 2e9);
}

bool is_leaving(const Lineage::Member& member) {
  return member.has_record() && member.job->state == JobState::kLeaving;
}

}  // namespace

WaitingProcesses::WaitingProcesses(NodeContext& context, Children& children, JobRegistry& jobs,
                                   DescendantWatch& descendants, Hooks hooks)
    : context_(context),
      jobs_(jobs),
      descendants_(descendants),
      hooks_(std::move(hooks)),
      holder_(context, children) {
  if (context.settings.waits_for_places) look_after(kUsualPeriod);
}

void WaitingProcesses::hand_over(const Job& job) {
  handed_over_[job.pid] = job.epoch;
  if (marked_.contains(job.pid)) send_holds();
}

void WaitingProcesses::look() {
  const auto now = Clock::now();
  milliseconds period = now - started_ < kBirthsFor ? kUsualPeriod : kLongestPeriod;
  std::map<std::string, Watched> watched;
  std::map<pid_t, Sample> samples;
  for (const auto& [id, members] : members_by_job()) {
    if (members.size() < 2 && !watched_.contains(id)) continue;
    auto known = watched_.extract(id);
    Watched& job = watched[id] = known ? std::move(known.mapped()) : Watched();
    if (!known)
      if (auto cgroups = cgroups_of(members.back()->pid)) job.cgroups = *std::move(cgroups);
    period = std::min(period, judge(job, members, samples));
  }
  watched_ = std::move(watched);
  samples_ = std::move(samples);
  std::erase_if(handed_over_, [this](const auto& entry) {
    const auto* const member = jobs_.lineage().find(entry.first, 0);
    return member == nullptr || !is_leaving(*member) || member->job->epoch != entry.second;
  });
  send_holds();
  next_look_ = Clock::time_point::max();
  if (!jobs_.lineage().empty()) look_after(period);
  if (std::exchange(awaits_start_, true)) return;
  descendants_.await_start(jobs_.lineage().starts(), [this](std::uint64_t) {
    awaits_start_ = false;
    started_ = Clock::now();
    if (next_look_ > started_ + kUsualPeriod) look_after(kUsualPeriod);
  });
}

void WaitingProcesses::look_after(milliseconds time) {
  next_look_ = Clock::now() + time;
  timer_ = context_.loop.after(time, [this] { look(); });
}

/// Those that are at home, oldest first.
std::map<std::string, std::vector<const Lineage::Member*>> WaitingProcesses::members_by_job()
    const {
  std::map<std::string, std::vector<const Lineage::Member*>> by_job;
  auto members = jobs_.lineage().present();
  std::ranges::sort(members, {}, &Lineage::Member::number);
  for (const Lineage::Member* member : members) {
    const Job& job = *jobs_.lineage().job_of(*member);
    const JobRoot& root = member->root->outermost ? *member->root->outermost : *member->root;
    const bool is_at_home =
        !member->has_record() || job.state == JobState::kHome || job.state == JobState::kLeaving;
    if (is_at_home && member->ended_ns == 0 && !member->foreign && !member->is_task() &&
        !member->waits_at_exec && !job.options.never_automatic &&
        !hooks_.has_checkpoints(*member->root))
      by_job[root.id].push_back(member);
  }
  return by_job;
}

// One system call tells that a process has not run. The state is that of its first thread.
std::optional<WaitingProcesses::Sample> WaitingProcesses::sample(const Lineage::Member& member) {
  const std::int64_t runtime_ns = now_ns(process_cpu_clock(member.pid, CpuClock::kRuntime));
  const auto before = samples_.find(member.pid);
  const bool is_known =
      before != samples_.end() && before->second.start_ticks <= member.start_ticks;
  Sample now = is_known ? before->second : Sample();
  now.has_run = !is_known || runtime_ns != now.runtime_ns;
  now.process.is_moving = is_leaving(member);
  // What a parent has loaded says nothing about the workers that it forks.
  const auto forked_by = static_cast<std::uint64_t>(member.has_executed ? 0 : member.parent);
  now.process.program = std::hash<std::string>()(member.command) + member.script + forked_by;
  if (!now.has_run && !now.process.is_busy) return now;
  const auto stat = ProcStat::read(member.pid);
  if (!stat || (*stat)[ProcStat::kStartTicks] > member.start_ticks) return std::nullopt;
  now.runtime_ns = runtime_ns;
  now.start_ticks = (*stat)[ProcStat::kStartTicks];
  WaitingRules::Process& process = now.process;
  process.pid = member.pid;
  process.parent = member.parent;
  process.bytes = (*stat)[ProcStat::kResidentPages] * static_cast<std::uint64_t>(::getpagesize());
  process.faults = (*stat)[ProcStat::kMinorFaults];
  const double cpu_s = static_cast<double>(runtime_ns) / 1e9;
  constexpr double kLeastOfThreads = 0.002;
  process.is_busy = stat->state() == 'R' ||
                    ((*stat)[ProcStat::kThreads] > 1 && cpu_s - process.cpu_s > kLeastOfThreads);
  process.cpu_s = cpu_s;
  return now;
}

WaitingRules::Home WaitingProcesses::read_home(const Watched& job) const {
  const local::TellPlacement& placement = jobs_.placement();
  WaitingRules::Home home{placement.cpus(), placement.idle_cpus_elsewhere(),
                          placement.has_open_nodes()};
  struct sysinfo system {};
  const std::uint64_t free_swap =
      ::sysinfo(&system) == 0 ? std::uint64_t{system.freeswap} * system.mem_unit : 0;
  const MachineMemory machine = read_machine_memory();
  const auto domains = read_memory_domains(job.cgroups, machine, 0);
  double taken = 0;
  for (const WaitingRules::Process& process : job.processes)
    taken += static_cast<double>(process.bytes - std::min(process.bytes, process.shared_bytes));
  const auto room_in = [taken](const MemoryDomain& domain) {
    return static_cast<double>(domain.available) - reserve_of(domain, taken);
  };
  const auto tightest = std::ranges::min_element(domains, {}, room_in);
  if (tightest == domains.end() || tightest->total == 0) {
    home.available = HUGE_VAL;
    return home;
  }
  home.available = static_cast<double>(tightest->available);
  home.reserve = reserve_of(*tightest, taken);
  if (free_swap == 0) return home;
  for (const MemoryDomain& domain : read_memory_domains(job.cgroups, machine, free_swap))
    if (domain.id == tightest->id)
      home.swap = std::max(0.0, static_cast<double>(domain.available) - home.available);
  return home;
}

/// Gives the time after which the job is to be looked at again.
milliseconds WaitingProcesses::judge(Watched& job,
                                     const std::vector<const Lineage::Member*>& members,
                                     std::map<pid_t, Sample>& samples) {
  job.processes.clear();
  for (const Lineage::Member* member : members) {
    auto now = sample(*member);
    if (!now) continue;
    const auto parent = samples.find(member->parent);
    if (member->has_executed)
      now->process.shared_bytes = 0;
    else if (!samples_.contains(member->pid) && parent != samples.end())
      now->process.shared_bytes = std::min(now->process.bytes, parent->second.process.bytes);
    job.processes.push_back(now->process);
    samples[member->pid] = *now;
  }
  const WaitingRules::Home home = read_home(job);
  if (!job.rules.update(Clock::now(), home, job.processes).empty()) return kUsualPeriod;
  const double fills_in_s = (home.available - home.reserve) / (kMostBytesPerCpuSecond * home.cpus);
  const bool is_at_work = std::ranges::any_of(job.processes, &WaitingRules::Process::is_busy);
  const auto period = milliseconds(std::lround(std::clamp(fills_in_s / 4, 0.0, 10.0) * 1000));
  return std::clamp(period, is_at_work ? kShortestPeriod : 2 * kUsualPeriod, kLongestPeriod);
}

void WaitingProcesses::send_holds() {
  order::HoldProcesses order;
  order.set_is_order(true);
  order.set_root_allowed(context_.settings.allow_root_jobs);
  order.set_allowed_profiles(context_.settings.allow_profiles);
  std::map<pid_t, WaitingRules::Wait> waits;
  for (const auto& [id, job] : watched_)
    for (const auto& [pid, wait] : job.rules.waits()) {
      const auto* const member = jobs_.lineage().find(pid, 0);
      const auto sample = samples_.find(pid);
      if (member == nullptr || sample == samples_.end() || order.processes_size() == kMostHeld)
        continue;
      if (handed_over_.contains(pid)) {
        if (wait.reason == Reason::kWaitsForMemory && is_leaving(*member))
          hooks_.hurry(*member->job);
        continue;
      }
      order::HoldProcesses::Process& named = *order.add_processes();
      named.set_pid(pid);
      named.set_start_ticks(sample->second.start_ticks);
      named.set_is_running(sample->second.has_run || sample->second.process.is_busy);
      // What cannot be stopped is not said to wait.
      if (!sample->second.has_run) waits[pid] = wait;
    }
  if (order.processes().empty() && marked_.empty()) return;
  if (!holder_.hold(order)) waits.clear();
  for (const pid_t pid : std::exchange(marked_, {})) jobs_.lineage().note_wait(pid, {});
  for (const order::HoldProcesses::Process& named : order.processes()) marked_.insert(named.pid());
  for (const auto& [pid, wait] : waits)
    jobs_.lineage().note_wait(pid, {wait.reason, wait.since, wait.expected_bytes});
}

}  // namespace drover
