#include "migrate/migrated/waiting/waiting_rules.h"

#include <algorithm>
#include <cmath>

namespace drover {
namespace {

constexpr double kPageBytes = 4096, kMebibyte = 1 << 20;
/// Less between two updates is not growth.
constexpr double kLeastGrowth = kMebibyte / 4;
/// A process is growing for so long after it last did, and so is the peak of a program.
constexpr std::chrono::seconds kGrowingFor{1};
/// While the first of a program still grows, it is expected to become so many times as large. Those
/// that wait keep what they have, so they are to be stopped while they are small.
constexpr double kGrowthToCome = 4;
/// Once some of a program have ended, as the compilers of a build do, the others are expected to be
/// like the largest of those, which fades with each end. One that gets far beyond that is not.
constexpr double kUsualKept = 0.9, kFarBeyondUsual = 2;
/// One is stopped only some time after the update that has decided it.
constexpr double kUpdatesAhead = 3;
/// The processes of a program that have less together are not what fills home, and never wait.
constexpr double kLeastOfProgram = 32 * kMebibyte;

/// CPU seconds between which a worker may begin to wait for a CPU. Placement cannot judge a younger
/// one.
constexpr double kYoungestWaiter = 0.06, kOldestWaiter = 1;

double growth_of(const WaitingRules::Process& process) {
  return static_cast<double>(process.bytes - std::min(process.bytes, process.shared_bytes));
}

std::size_t width_of(const WaitingRules::Home& home) {
  return static_cast<std::size_t>(std::max(1.0, std::round(home.cpus)));
}

}  // namespace

const std::map<pid_t, WaitingRules::Wait>& WaitingRules::update(
    TimePoint now, const Home& home, const std::vector<Process>& processes) {
  observe(now, home, processes);
  widen_leeway(now);
  std::vector<const Process*> busy;
  for (const Process& process : processes)
    if (wants_cpu(process)) busy.push_back(&process);
  std::map<pid_t, Wait> next;
  wait_for_memory(now, home, busy, next);
  wait_for_cpus(now, home, busy, next);
  return waits_ = std::move(next);
}

// Pages that are copied on a write do not add to the resident size, but show as faults while home's
// memory falls.
void WaitingRules::observe(TimePoint now, const Home& home, const std::vector<Process>& processes) {
  const double fallen = std::max(0.0, std::exchange(available_, home.available) - home.available);
  std::map<pid_t, Seen> seen;
  std::map<std::uint64_t, Program> programs;
  for (const Process& process : processes) {
    const auto before = seen_.extract(process.pid);
    Seen& own = seen[process.pid] = before ? before.mapped() : Seen{process, 0, now};
    const double more = growth_of(process) - (before ? growth_of(own.last) : 0);
    const double copied = std::min(
        fallen, kPageBytes * static_cast<double>(process.faults -
                                                 std::min(process.faults, own.last.faults)));
    if (const double taken = std::max(more, copied); taken >= kLeastGrowth) {
      own.pace = waits_.contains(process.pid) ? std::max(own.pace, taken) : taken;
      own.grew = grew_ = now;
    }
    own.has_failed_to_move = own.has_failed_to_move || (own.last.is_moving && !process.is_moving);
    own.last = process;
    own.most = std::max(own.most, growth_of(process));
    if (process.is_moving && !own.has_failed_to_move) moved_on_ = now;
    if (const auto wait = waits_.find(process.pid); wait != waits_.end())
      own.waited = wait->second.reason == Reason::kWaitsForMemory ? now : own.waited;

    Program& program =
        programs.try_emplace(process.program, programs_[process.program]).first->second;
    if ((!before || more > 0) && growth_of(process) > 1.02 * program.peak) {
      program.peak = growth_of(process);
      program.rose = now;
    }
    // One that was let go, and has come to rest far below the peak, refutes that.
    if (own.waited && !process.is_moving && now - std::max(*own.waited, own.grew) > kGrowingFor) {
      if (growth_of(process) < program.peak / 2) program.peak = growth_of(process);
      program.usual = std::min(program.usual, program.peak);
      own.waited.reset();
    }
  }
  programs_ = std::move(programs);
  // That all are trying has not ended the stall as long as they grow.
  if (waits_.empty() && (leeway_ == Leeway::kNone || now - grew_ > kPatienceForAll))
    moved_on_ = now;
  for (const auto& [pid, gone] : std::exchange(seen_, std::move(seen))) note_gone(now, gone);
  for (auto& [key, program] : programs_) program.sum = 0;
  for (const Process& process : processes) programs_[process.program].sum += growth_of(process);
}

void WaitingRules::note_gone(TimePoint now, const Seen& gone) {
  if (gone.last.cpu_s < kYoungestWaiter) return;
  moved_on_ = now;
  const auto found = programs_.find(gone.last.program);
  if (found == programs_.end() || gone.last.is_moving) return;
  Program& program = found->second;
  program.peak = program.usual = std::max(gone.most, kUsualKept * program.usual);
  for (const auto& [pid, other] : seen_)
    if (other.last.program == gone.last.program)
      program.peak = std::max(program.peak, growth_of(other.last));
}

bool WaitingRules::is_usual(const Process& process) const {
  return growth_of(process) < kFarBeyondUsual * programs_.at(process.program).usual;
}

void WaitingRules::widen_leeway(TimePoint now) {
  const auto stalled_for = now - std::max(moved_on_, grew_);
  if (moved_on_ == now)
    leeway_ = Leeway::kNone;
  else if (stalled_for > kPatienceForAll || now - moved_on_ > kPatienceWithGrowth)
    leeway_ = Leeway::kAll;
  else if (stalled_for > kPatienceForHalf)
    leeway_ = std::max(leeway_, Leeway::kHalf);
}

void WaitingRules::wait_for_memory(TimePoint now, const Home& home,
                                   std::vector<const Process*> busy, std::map<pid_t, Wait>& next) {
  const auto waits = [this](const Process* process) {
    const auto found = waits_.find(process->pid);
    return found != waits_.end() && found->second.reason == Reason::kWaitsForMemory;
  };
  const auto stalled_for = now - std::max(moved_on_, grew_);
  const bool is_narrow = busy.size() <= width_of(home);
  if (is_narrow && now - moved_on_ > kShortPatience) has_given_up_ = true;
  if (is_narrow && (has_given_up_ || !home.has_open_nodes)) return;

  const auto is_growing = [&](const Process* process) {
    return waits(process) || now - seen_.at(process->pid).grew < kGrowingFor;
  };
  double expected = 0;
  for (const Process* process : busy) expected += is_growing(process) ? rest_of(*process) : 0;
  uses_reserve_ = (uses_reserve_ || stalled_for > kShortPatience) && expected > 0 &&
                  expected <= home.available + home.swap;
  if (uses_reserve_ || now - moved_on_ > kLongestWaitForMemory) return;

  std::ranges::stable_sort(busy, std::greater(), [&](const Process* process) {
    return std::pair(!waits(process), growth_of(*process));
  });
  const bool is_idle = std::ranges::all_of(busy, waits);
  const bool is_trial = leeway_ != Leeway::kNone;
  const double kept = is_narrow ? home.reserve / 2 : home.reserve;
  const double for_trial = home.swap + (leeway_ == Leeway::kAll ? kept : home.reserve / 2);
  double room = home.available - kept;
  for (const Process* process : busy) {
    if (!is_growing(process)) continue;
    const double need = need_of(now, *process, /*by_siblings=*/!is_narrow && !is_trial);
    const bool is_first = process == busy.front() && (!is_idle || stalled_for > kShortPatience);
    const bool is_small = programs_.at(process->program).sum < kLeastOfProgram && !waits(process) &&
                          need < kLeastOfProgram;
    if (is_first || is_small || need <= room + (is_trial ? for_trial : 0))
      room -= need;
    else
      next[process->pid] = wait_of(now, *process, Reason::kWaitsForMemory);
  }
}

double WaitingRules::rest_of(const Process& process) const {
  const Program& program = programs_.at(process.program);
  return std::max(0.0, (is_usual(process) ? program.usual : program.peak) - growth_of(process));
}

double WaitingRules::need_of(TimePoint now, const Process& process, bool by_siblings) const {
  const Program& program = programs_.at(process.program);
  const double expected = program.peak * (now - program.rose < kGrowingFor ? kGrowthToCome : 1);
  const double soon = kUpdatesAhead * seen_.at(process.pid).pace;
  if (!by_siblings) return soon;
  if (is_usual(process)) return rest_of(process) > 0 ? rest_of(process) : soon;
  // One that has reached the peak may yet go beyond it.
  const double rest = expected - growth_of(process);
  return rest > 0 && now - program.rose >= kGrowingFor ? rest : std::max(rest, soon);
}

void WaitingRules::wait_for_cpus(TimePoint now, const Home& home,
                                 const std::vector<const Process*>& busy,
                                 std::map<pid_t, Wait>& next) {
  using Pool = std::pair<pid_t, std::uint64_t>;
  const std::size_t width = width_of(home) + 1;
  std::map<Pool, std::size_t> sizes;
  std::size_t running = 0;
  for (const Process* process : busy) {
    ++sizes[{process->parent, process->program}];
    running += waits_.contains(process->pid) || next.contains(process->pid) ? 0 : 1;
  }
  // Workers that import libraries grow, and cannot leave before they are done.
  const bool is_stalled = now - std::max(moved_on_, grew_) > kShortPatience;
  // The youngest begin to wait first, and the oldest go on first.
  for (auto at = busy.rbegin();
       at != busy.rend() && running > width && home.idle_cpus_elsewhere > 0; ++at) {
    const Process& process = **at;
    Seen& seen = seen_.at(process.pid);
    if (seen.has_waited_for_cpu || next.contains(process.pid) || waits_.contains(process.pid) ||
        sizes[{process.parent, process.program}] < 2 * width || process.cpu_s < kYoungestWaiter ||
        process.cpu_s > kOldestWaiter)
      continue;
    seen.has_waited_for_cpu = true;
    next[process.pid] = wait_of(now, process, Reason::kWaitsForCpu);
    --running;
  }
  for (const Process* process : busy) {
    const auto wait = waits_.find(process->pid);
    if (wait == waits_.end() || next.contains(process->pid)) continue;
    const bool has_place = process->is_moving || home.idle_cpus_elsewhere > 0;
    if (wait->second.reason == Reason::kWaitsForCpu && running >= width && has_place &&
        !is_stalled && now - wait->second.since < kLongestWaitForCpu)
      next.insert(*wait);
    else
      ++running;
  }
}

WaitingRules::Wait WaitingRules::wait_of(TimePoint now, const Process& process,
                                         Reason reason) const {
  const auto before = waits_.find(process.pid);
  return {reason,
          before != waits_.end() && before->second.reason == reason ? before->second.since : now,
          process.bytes + static_cast<std::uint64_t>(rest_of(process))};
}

}  // namespace drover
