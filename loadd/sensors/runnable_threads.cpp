#include "loadd/sensors/runnable_threads.h"

#include <sched.h>

#include <algorithm>
#include <utility>

namespace drover {
namespace {

// Hardly anybody waits: at most so much of the time, in which all that wait together are left out.
constexpr double kCalm = 0.01;
// What was waited meanwhile is counted when it is calm no more.
constexpr unsigned kMostSkipped = 7;
// Sums of one time taken in two ways differ by so much of a CPU.
constexpr double kUnnoticed = 0.02;
// From what is seen we conclude on at most so many times as much: few processes are a poor sample.
constexpr double kMostUnseen = 2;
// Of the CPU time that was used.
constexpr double kHardly = 0.2;

/// As the job of another Slurm allocation does.
bool runs_only_elsewhere(pid_t pid) {
  cpu_set_t own{}, its{};
  if (::sched_getaffinity(0, sizeof own, &own) < 0 ||
      ::sched_getaffinity(pid, sizeof its, &its) < 0)
    return false;
  CPU_AND(&its, &its, &own);
  return CPU_COUNT(&its) == 0;
}

}  // namespace

RunnableThreads::RunnableThreads(const KernelFiles& files, const NodeCgroups& cgroups,
                                 bool is_personal)
    : files_(files),
      cgroups_(cgroups),
      container_(in_container(files)),
      guests_(files, is_personal),
      demand_(files),
      skipped_(kMostSkipped) {}

RunnableThreads::Average RunnableThreads::measure(std::chrono::nanoseconds passed,
                                                  const ProcessorUse& use,
                                                  std::optional<double> pressure) {
  const auto time = static_cast<double>(passed.count());
  const auto& guests = guests_.find();
  const bool calm = pressure && *pressure < kCalm;
  const std::optional<double> running = container_ ? running_in_container(time) : use.running;
  is_part_ = use.is_part;
  double all = 0;
  if (use.waiting && !container_) {
    std::vector<pid_t> drovers = guests;
    drovers.insert(drovers.end(), daemons_.begin(), daemons_.end());
    demand_.look(drovers, time);
    looked_for_one_period_ = true;
    all = use.running + use.stolen + *use.waiting;
  } else {
    all = by_processes(time, running, calm) + (container_ ? 0 : use.stolen);
  }
  return told_apart(all, running.value_or(all), time);
}

/// Of `all` threads, which have used `running` CPUs: takes the daemons' out, and finds the guests'.
RunnableThreads::Average RunnableThreads::told_apart(double all, double running, double time_ns) {
  const std::uint64_t counted = guests_time_.of(guests_.cpu_time_ns());
  if (time_ns <= 0) return {};
  const auto share = [&](std::uint64_t ns) { return static_cast<double>(ns) / time_ns; };
  const CpuDemand seen = demand_.part_of(guests_.found());
  const CpuDemand daemons = looked_for_one_period_ ? demand_.part_of(daemons_) : CpuDemand();
  const double guests_ran = share(std::max(counted, seen.ran));
  Average average;
  average.all = std::max(0.0, all - share(daemons.ran + daemons.waited));
  average.guests = std::min(guests_ran + share(seen.waited), average.all);
  // The owner's work comes first. If it has hardly run, it was others who waited: guests that have
  // ended since, or daemons.
  const double owner_ran = std::max(0.0, running - guests_ran - share(daemons.ran));
  average.owner_cpus = owner_ran;
  if (owner_ran < kHardly * running)
    average.all = std::min(average.all, average.guests + owner_ran);
  return average;
}

/// CPUs that were used by everything in it, if there is a counter of that.
std::optional<double> RunnableThreads::running_in_container(double time_ns) {
  const auto used = cgroups_.cpu_time_ns();
  const auto grown = static_cast<double>(cpu_time_.of(used));
  return used && time_ns > 0 ? std::optional(grown / time_ns) : std::nullopt;
}

/// Into `pids_`; some of them may have ended.
void RunnableThreads::list_processes() {
  // "0.20 0.18 0.12 1/80 11206": the last is the number that was given out last. If it is the same
  // as before, nobody is new.
  const std::string loadavg = files_.read_short("/proc/loadavg");
  const auto newest = number_in(std::string_view(loadavg).substr(loadavg.rfind(' ') + 1));
  if (std::exchange(newest_, newest) == newest && newest) return;
  pids_.clear();
  files_.numbers("/proc", pids_);
  if (is_part_ && files_.real()) std::erase_if(pids_, runs_only_elsewhere);
}

double RunnableThreads::by_processes(double time_ns, std::optional<double> running, bool calm) {
  const bool skip = calm && running && guests_.found().empty() && skipped_ < kMostSkipped;
  looked_for_one_period_ = !skip && skipped_ == 0;
  if (skip) {
    ++skipped_;
    return *running;
  }
  list_processes();
  const CpuDemand seen = demand_.look(pids_, time_ns);
  const bool of_this_time = std::exchange(skipped_, 0) == 0;
  if (time_ns <= 0) return 0;
  if (!running) return static_cast<double>(seen.ran + seen.waited) / time_ns;
  if (calm && !of_this_time) return *running;
  // Processes that have ended since the last look are not seen any more. What they have run is
  // known; they are taken to have waited for it as the others did.
  const double all = *running * time_ns;
  const auto ran = static_cast<double>(seen.ran);
  const bool some_unseen = of_this_time && ran > 0 && all - ran > kUnnoticed * time_ns;
  const double unseen = some_unseen ? std::min(all / ran, kMostUnseen) : 1;
  return *running + static_cast<double>(seen.waited) * unseen / time_ns;
}

}  // namespace drover
