#include "migrate/migrated/waiting/waiting_processes.h"

#include <unistd.h>

#include <algorithm>
#include <ranges>

#include "common/clock.h"
#include "common/privileges.h"
#include "common/process/proc_stat.h"
#include "common/process/time/cpu_time.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

/// Between two looks at the processes: while some are about to be stopped or to start, while some
/// wait or one has just been born, and otherwise.
constexpr milliseconds kShortestPeriod{10}, kUsualPeriod{100}, kLongestPeriod{1000};
/// What one CPU can fill in a second, with huge pages.
constexpr double kMostBytesPerCpuSecond = 3e9;
/// An order has to fit into one packet.
constexpr int kMostHeld = 2000;

bool is_leaving(const Lineage::Member& member) {
  return member.has_record() && member.job->state == JobState::kLeaving;
}

}  // namespace

WaitingProcesses::WaitingProcesses(NodeContext& context, Children& children, JobRegistry& jobs,
                                   DescendantWatch& descendants, JobTasks& tasks, Hooks hooks)
    : context_(context),
      jobs_(jobs),
      descendants_(descendants),
      tasks_(tasks),
      hooks_(std::move(hooks)),
      holder_(context, children) {
  if (!context.settings.waits_for_places) return;
  look_within(kUsualPeriod);
  tasks.on_wait([this] { look_within(kShortestPeriod); });
}

void WaitingProcesses::hand_over(const Job& job) {
  handed_over_[job.pid] = job.epoch;
  if (marked_.contains(job.pid)) send_holds();
}

void WaitingProcesses::make_way(const Job& job) {
  if (!is_personal_daemon() || !context_.settings.waits_for_places) return;
  paused_.insert(job.pid);
  look_within({});
}

void WaitingProcesses::take_back(const Job& job) {
  paused_.erase(job.pid);
  if (handed_over_.erase(job.pid) > 0) look_within({});
}

void WaitingProcesses::look() {
  std::erase_if(handed_over_, [this](const auto& entry) {
    const auto* const member = jobs_.lineage().find(entry.first, 0);
    return member == nullptr || !is_leaving(*member) || member->job->epoch != entry.second;
  });
  std::erase_if(paused_, [this](pid_t pid) { return !handed_over_.contains(pid); });
  milliseconds period = kLongestPeriod;
  std::map<std::string, Watched> watched;
  std::map<pid_t, Sample> samples;
  for (const auto& [id, members] : members_by_job()) {
    auto known = watched_.extract(id);
    Watched& job = watched[id] = known ? std::move(known.mapped()) : Watched();
    if (job.cgroups.empty()) {
      if (auto cgroups = cgroups_of(members.back()->pid)) job.cgroups = *std::move(cgroups);
      for (const CgroupDirectory& group : job.cgroups) job.groups += group.path;
    }
    period = std::min(period, judge(job, members, samples));
  }
  watched_ = std::move(watched);
  samples_ = std::move(samples);
  watch_memory();
  send_holds();
  send_turns();
  next_look_ = Clock::time_point::max();
  if (!jobs_.lineage().empty()) look_within(period);
  if (std::exchange(awaits_start_, true)) return;
  descendants_.await_start(jobs_.lineage().starts(), [this](std::uint64_t) {
    awaits_start_ = false;
    look_within(kUsualPeriod);
  });
}

void WaitingProcesses::look_within(milliseconds time) {
  if (next_look_ <= Clock::now() + time) return;
  next_look_ = Clock::now() + time;
  timer_ = context_.loop.after(time, [this] { look(); });
}

// Between two looks only the memory is read, which costs the same for any number of processes. It
// is read again before a job can have used up half of its reserve.
void WaitingProcesses::watch_memory() {
  milliseconds period = kLongestPeriod;
  for (const Watched& job : watched_ | std::views::values) {
    // The job may have grown to any size since the last look.
    const WaitingRules::Home home = read_home(job, INT64_MAX);
    if (home.available < 3 * home.reserve) holder_.prepare();
    if (home.available < home.reserve && home.available + home.reserve / 32 < job.available)
      look_within({});
    const std::uint64_t margin = std::max(home.available, home.reserve) - home.reserve / 2;
    const double fills_in_s = static_cast<double>(margin) / (kMostBytesPerCpuSecond * home.cpus);
    period = std::min(period, milliseconds(std::lround(std::min(fills_in_s / 2, 1.0) * 1000)));
  }
  domains_.clear();
  if (watched_.empty()) return;
  memory_timer_ =
      context_.loop.after(std::max(period, kShortestPeriod), [this] { watch_memory(); });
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
    if (is_at_home && member->ended_ns == 0 && !member->foreign && !member->is_task())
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
  now.process.command = member.waits_at_exec;
  if (!now.has_run && !now.process.is_busy && !marked_.contains(member.pid)) return now;
  const auto stat = ProcStat::read(member.pid);
  if (!stat || (*stat)[ProcStat::kStartTicks] > member.start_ticks) return std::nullopt;
  const std::int64_t ran_ns = runtime_ns - std::exchange(now.runtime_ns, runtime_ns);
  now.start_ticks = (*stat)[ProcStat::kStartTicks];
  WaitingRules::Process& process = now.process;
  process.pid = member.pid;
  process.parent = member.parent;
  process.bytes = (*stat)[ProcStat::kResidentPages] * static_cast<std::uint64_t>(::getpagesize());
  process.faults = (*stat)[ProcStat::kMinorFaults];
  // A wait must not time out during a Ctrl-Z, when nothing can move or end.
  process.may_be_stopped = stat->state() != 'T' && !hooks_.has_checkpoints(*member.root) &&
                           !jobs_.lineage().job_of(member)->options.never_automatic;
  process.is_busy = stat->state() == 'R' || ((*stat)[ProcStat::kThreads] > 1 && ran_ns > 1'000'000);
  return now;
}

/// By the machine or control group that is closest to its reserve.
WaitingRules::Home WaitingProcesses::read_home(const Watched& job, std::uint64_t resident) {
  const auto [domains, is_new] = domains_.try_emplace(job.groups);
  if (is_new) domains->second = read_memory_domains(job.cgroups, read_machine_memory(), 0);
  WaitingRules::Home home{std::max(1.0, jobs_.placement().cpus()),
                          context_.membership->members().size() == 1, INT64_MAX};
  for (const MemoryDomain& domain : domains->second) {
    const auto reserve =
        WaitingRules::reserve_of(domain.total, domain.available, resident, home.cpus);
    if (domain.available + home.reserve >= home.available + reserve) continue;
    home.available = domain.available;
    home.reserve = reserve;
  }
  return home;
}

/// Gives the time after which the job is to be looked at again.
milliseconds WaitingProcesses::judge(Watched& job,
                                     const std::vector<const Lineage::Member*>& members,
                                     std::map<pid_t, Sample>& samples) {
  std::vector<WaitingRules::Process> processes;
  for (const Lineage::Member* member : members)
    if (const auto now = sample(*member))
      processes.push_back((samples[member->pid] = *now).process);
  std::uint64_t resident = 0;
  for (const WaitingRules::Process& process : processes) resident += process.bytes;
  const WaitingRules::Home home = read_home(job, resident);
  job.available = home.available;
  const auto& waits = job.rules.update(Clock::now(), home, processes);
  job.yielding.update(Clock::now(), jobs_.placement().cpus(), processes, paused_);
  if (std::ranges::any_of(processes, [&](const WaitingRules::Process& one) {
        return one.command || paused_.contains(one.pid) || (one.is_busy && waits.contains(one.pid));
      }))
    return kShortestPeriod * 2;
  return waits.empty() ? kLongestPeriod : kUsualPeriod;
}

void WaitingProcesses::add_yielding(order::HoldProcesses& order) const {
  for (const Watched& job : watched_ | std::views::values)
    for (const pid_t pid : job.yielding.yielding()) {
      const auto sample = samples_.find(pid);
      if (sample == samples_.end() || job.rules.waits().contains(pid) ||
          handed_over_.contains(pid) || order.processes_size() == kMostHeld)
        continue;
      order::HoldProcesses::Process& named = *order.add_processes();
      named.set_pid(pid);
      named.set_start_ticks(sample->second.start_ticks);
      named.set_is_running(sample->second.process.is_busy);
    }
}

void WaitingProcesses::send_holds() {
  order::HoldProcesses order;
  order.set_is_order(true);
  order.set_root_allowed(context_.settings.allow_root_jobs);
  order.set_allowed_profiles(context_.settings.allow_profiles);
  std::map<pid_t, WaitingRules::Wait> waits, commands;
  for (const auto& [id, job] : watched_)
    for (const auto& [pid, wait] : job.rules.waits()) {
      const auto* const member = jobs_.lineage().find(pid, 0);
      const auto sample = samples_.find(pid);
      if (member == nullptr || sample == samples_.end() || order.processes_size() == kMostHeld)
        continue;
      if (sample->second.process.command) {
        commands[pid] = wait;
        continue;
      }
      if (is_leaving(*member)) hooks_.hurry(*member->job);
      if (handed_over_.contains(pid)) continue;
      order::HoldProcesses::Process& named = *order.add_processes();
      named.set_pid(pid);
      named.set_start_ticks(sample->second.start_ticks);
      named.set_is_running(sample->second.has_run || sample->second.process.is_busy);
      // What cannot be stopped is not said to wait.
      if (!sample->second.has_run) waits[pid] = wait;
    }
  add_yielding(order);
  if ((!order.processes().empty() || !marked_.empty()) && !holder_.hold(order)) waits.clear();
  for (const pid_t pid : std::exchange(marked_, {})) jobs_.lineage().note_wait(pid, {});
  for (const order::HoldProcesses::Process& named : order.processes()) marked_.insert(named.pid());
  waits.merge(commands);
  for (const auto& [pid, wait] : waits) {
    marked_.insert(pid);
    jobs_.lineage().note_wait(pid, wait);
  }
}

void WaitingProcesses::send_turns() {
  tasks::control::Turns turns;
  for (const auto& [pid, sample] : samples_)
    if (sample.process.command) marked_.contains(pid) ? turns.add_wait(pid) : turns.add_start(pid);
  if (turns.wait_size() + turns.start_size() > 0) tasks_.send_turns(std::move(turns));
}

}  // namespace drover
