#include "loadd/placement/program_history.h"

#include <algorithm>
#include <set>

#include "common/local/states.h"
#include "common/log.h"
#include "common/placement/seconds.h"

namespace drover {

namespace {

/// A shorter program costs its two nodes about as much to move as to run.
constexpr CpuSeconds kLeastPlacedAtExec{0.1};
constexpr Share kMostlyBusy{0.5};
/// One futile stay in so many runs is within the share that is risked.
constexpr auto kRunsAfterFutileStay = static_cast<std::uint32_t>(1 / kRiskedShare);

/// To serve imports costs home about as much as to run them: between the lookups libraries are
/// mapped, which ends each batch of answers. A program that imports for so many CPU seconds does
/// that at home.
constexpr CpuSeconds kLongImports{0.15};

/// Until home has learned what a program looks up, it cannot send the answers ahead. A compiler
/// then waits for about so many round trips, and later for 10 to 20. That is not held against a
/// program of unknown length: the workers of a pool would grow while they wait, and never leave.
constexpr double kRoundTripsToLearn = 270;

/// Siblings all began together, so they may all end together. Their time counts in full for a small
/// move, and for a dearer one by the share that is risked. These are CPU seconds.
constexpr double kSmallMove = 0.3, kMostBySiblings = 3;

/// Is no program of anybody's: it asks where the one is to start that it then becomes.
constexpr char kLauncher[] = "mosrun";

/// Those that mosrun has started are placed by it. All others have no record before they move.
bool is_root(const local::Job& job) { return !job.job().empty(); }

double cpu_seconds_of(const local::Job& job) {
  return seconds_of_ns(job.cpu_home_ns() + job.cpu_away_ns());
}

bool leaves_at_exec(const local::ProgramRecord::AsProcess& past) {
  return past.seconds() >= kLeastPlacedAtExec && past.busy() >= kMostlyBusy && !past.in_kernel() &&
         past.runs_to_wait() == 0;
}

/// A mean of 0 has no value yet.
double with_latest(double mean, double latest) {
  return mean + (mean == 0 ? 1 : kLatestWeight) * (latest - mean);
}

}  // namespace

bool ProgramHistory::update(const local::JobList& list,
                            std::span<const KernelAccounting::Exit> exits) {
  for (auto& [pid, process] : processes_) process.seen = false;
  siblings_.clear();
  jobs_with_tasks_.clear();
  std::set<pid_t> parents;
  for (const local::Job& job : list.jobs()) {
    if (job_status_named(job.state()) == JobStatus::kEnded)
      take_end(job);
    else if (take(job) && !job.adopted() && !is_root(job))
      parents.insert(job.started_by());
  }
  for (const KernelAccounting::Exit& exit : exits) take_exit(exit);
  std::erase_if(processes_, [this](const auto& entry) {
    if (entry.second.seen) return false;
    log_debug("process {} ended after {:.3f} s of CPU time", entry.first, entry.second.run.used());
    ended(entry.second);
    return true;
  });
  for (const pid_t pid : parents)
    if (const auto parent = processes_.find(pid); parent != processes_.end())
      parent->second.run.started_child();
  for (const auto& [pid, process] : processes_) {
    const double time = outlasting_time(process);
    siblings_[process.key].outlasting += time > 0 ? 1 : 0;
    siblings_[process.key].outlasting_time += time;
  }
  first_ = false;
  return !parents.empty();
}

void ProgramHistory::executed(const local::Job& job) {
  if (!take(job) || is_root(job)) return;
  if (const auto parent = processes_.find(job.started_by()); parent != processes_.end())
    parent->second.run.started_child();
}

/// A run that is shorter than a second is heard of from its node only now.
void ProgramHistory::take_end(const local::Job& job) {
  const auto found = processes_.find(job.pid());
  if (found == processes_.end() || !found->second.program.is_run_by(job) || job.cpu_away_ns() == 0)
    return;
  found->second.run.update(job);
  found->second.has_left = found->second.is_final = true;
  note_homecoming(found->second);
}

/// Of a run that has left, migrated tells more. One with another name has executed a program since
/// it was seen, and nobody knows when.
void ProgramHistory::take_exit(const KernelAccounting::Exit& exit) {
  const auto found = processes_.find(exit.pid);
  if (found == processes_.end()) return;
  Process& process = found->second;
  if (process.has_left || process.is_away || process.program.command != exit.command) return;
  process.run.finish(seconds_of_ns(exit.cpu_ns), seconds_of_ns(exit.system_ns));
}

// Not only when the run ends: a build starts the next ones meanwhile.
void ProgramHistory::note_homecoming(const Process& process) {
  if (past_of(process.key) == nullptr || !process.run.needed_home_to_start()) return;
  records_.change(process.key).mutable_process()->set_runs_to_wait(kRunsAfterFutileStay);
  at_exec_.reset();
}

bool ProgramHistory::take(const local::Job& job) {
  // The process of a task shows nothing of what its program needs.
  if (job_status_named(job.state()) == JobStatus::kTask) {
    processes_.erase(job.pid());
    jobs_with_tasks_.insert(job.root_job());
    if (const auto parent = processes_.find(job.started_by()); parent != processes_.end())
      parent->second.run.started_child();
    return false;
  }
  auto found = processes_.find(job.pid());
  const bool is_new =
      found == processes_.end() || is_another_process(found->second.cpu, cpu_seconds_of(job));
  if (is_new) {
    if (found != processes_.end()) ended(found->second);
    // What ran before this loadd did is where somebody wanted it.
    found = processes_.insert_or_assign(job.pid(), begun(job, true, first_ || is_root(job))).first;
  } else if (ProgramOfProcess& program = found->second.program; !program.is_run_by(job)) {
    const bool launched = program.command == kLauncher;
    if (program.command == job.command() && program.script == 0) {  // it was seen during its exec
      program = ProgramOfProcess::of(job);
      found->second.key = program.key();
      found->second.run.update(job);
    } else {
      if (!launched) ended(found->second);
      found->second = begun(job, false, launched);
    }
  } else {
    found->second.run.update(job);
  }
  Process& process = found->second;
  process.cpu = cpu_seconds_of(job);
  process.seen = true;
  process.parent = job.started_by();
  process.is_away =
      job.where() != job.home() || job_status_named(job.state()) == JobStatus::kLeaving;
  process.has_left = process.has_left || job.where() != job.home();
  note_homecoming(process);
  process.synchronous = job.synchronous() || !job.slow_file().empty();
  process.most_memory = std::max(process.most_memory, job.rss_bytes());
  if (process.is_away) siblings_[process.key].is_away = true;
  if (process.run.imported_until() > kLongImports) siblings_[process.key].is_importing = true;
  return is_new;
}

ProgramHistory::Process ProgramHistory::begun(const local::Job& job, bool is_new,
                                              bool placed) const {
  const std::uint64_t key = ProgramOfProcess::of(job).key();
  const Past* const past = past_of(key);
  const RunWatch run(job, is_new, past != nullptr && leaves_at_exec(*past));
  return {ProgramOfProcess::of(job), key, run, 0, placed};
}

ProgramHistory::Run ProgramHistory::run_of(pid_t pid) const {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return {};
  const Process& process = found->second;
  const Past* const past = past_of(process.key);
  return {process.run.used(), CpuSeconds(past == nullptr ? 0 : past->seconds()),
          process.placed || process.has_left || process.program.command == kLauncher};
}

void ProgramHistory::complete(JobFigures& job, PerCpuSecond round_trips) const {
  const auto found = processes_.find(job.pid);
  if (found == processes_.end()) return;
  const Process& process = found->second;
  const Past* const past = past_of(process.key);
  // Only a program that is known to compute leaves before its run has shown its own calls.
  if (past != nullptr && (process.run.calls() || leaves_at_exec(*past)))
    job.promised = CpuSeconds(past->seconds() + process.cpu) - process.run.used();
  if (past != nullptr && job.at_home && job.promised > job.lived)
    job.room = std::max(job.room, past->memory_bytes());
  // In a job with tasks, taskd has found home cheapest for this process's command, and a move costs
  // more than a task. So the recorded length is no reason to move it. Its memory still counts.
  if (job.at_home && jobs_with_tasks_.contains(job.job)) job.promised = {};
  complete_calls(job, process, past, round_trips);
  complete_by_siblings(job, process);
  job.program = process.key;
  job.has_sibling_away = siblings_of(process).is_away;
  if (process.has_left || (past != nullptr && past->has_left()) || job.has_sibling_away)
    job.lacking = 0;
  else if (past != nullptr && leaves_at_exec(*past) && process.run.is_starting())
    job.first_lookups = std::min<double>(job.file_calls, kRoundTripsToLearn);
  job.may_spawn_away = process.run.may_spawn_away() && !process.synchronous;
  job.working = process.run.working();
  job.stay = process.run.expected_stay();
  job.was_forced_home = process.run.was_forced_home();
}

CpuSeconds ProgramHistory::outlasting_time(const Process& process) const {
  const Past* const past = past_of(process.key);
  const bool outlasts = past == nullptr || process.run.used() > 2 * past->seconds();
  return outlasts && (process.run.working() || process.is_away) ? process.run.used() : CpuSeconds();
}

// Where runs have computed for some time between them and none has ended, each is expected to last
// that long, as a single one is. They also share the cost of sending their files.
void ProgramHistory::complete_by_siblings(JobFigures& job, const Process& process) const {
  if (!job.at_home || !process.run.calls() || outlasting_time(process) == 0) return;
  const Siblings all = siblings_of(process);
  job.siblings = std::max(all.outlasting, 1);
  const double left = std::clamp(kRiskedShare * all.outlasting_time,
                                 std::min(all.outlasting_time, kSmallMove), kMostBySiblings);
  if (left > job.lived) job.promised = std::max(job.promised, job.lived + CpuSeconds(left));
}

void ProgramHistory::complete_calls(JobFigures& job, const Process& process, const Past* past,
                                    PerCpuSecond round_trips) const {
  CallRates rates;
  if (job.at_home) {
    const auto own = process.run.calls();
    job.is_mostly_system =
        own ? process.run.is_untried_in_kernel() : past != nullptr && past->in_kernel();
    rates = own.value_or(CallRates::kStarting);
    if (!own && past != nullptr) rates.bytes = PerCpuSecond(past->bytes());
    job.is_importing = process.run.is_importing(may_import_like_others(process));
    // Those of its siblings may all have been at their start, which this one has behind it.
    if (own) round_trips = std::min(round_trips, own->on_files);
    job.calls = std::max(job.calls, round_trips);
  } else {
    rates = process.run.calls_away().value_or(CallRates());
  }
  if (process.synchronous)
    job.calls = std::max(job.calls, rates.on_files);
  else
    job.file_calls = rates.on_files;
  // An earlier stay may have shown more, such as its snapshots.
  job.file_bytes = std::max(job.file_bytes, rates.bytes);
}

/// Null until a run has ended.
const ProgramHistory::Past* ProgramHistory::past_of(std::uint64_t key) const {
  const local::ProgramRecord* const record = records_.find(key);
  return record != nullptr && record->process().has_name() ? &record->process() : nullptr;
}

// A worker that is spawned, and not forked, imports again what its parent has.
bool ProgramHistory::may_import_like_others(const Process& process) const {
  const auto parent = processes_.find(process.parent);
  return siblings_of(process).is_importing ||
         (parent != processes_.end() && parent->second.program.command == process.program.command &&
          parent->second.run.imported_until() > kLongImports);
}

ProgramHistory::Siblings ProgramHistory::siblings_of(const Process& process) const {
  const auto found = siblings_.find(process.key);
  return found == siblings_.end() ? Siblings() : found->second;
}

const std::vector<ProgramHistory::Program>& ProgramHistory::placed_at_exec() const {
  constexpr std::size_t kMostInRequest = 1000;
  if (at_exec_) return *at_exec_;
  std::vector<const local::ProgramRecord*> latest;
  for (const auto& [key, record] : records_.all())
    if (leaves_at_exec(record.process())) latest.push_back(&record);
  std::ranges::sort(latest, std::greater(), &local::ProgramRecord::last_change);
  latest.resize(std::min(latest.size(), kMostInRequest));
  std::vector<Program>& programs = at_exec_.emplace();
  for (const local::ProgramRecord* record : latest)
    programs.emplace_back(record->process().uid(), record->process().name());
  std::ranges::sort(programs);
  programs.erase(std::unique(programs.begin(), programs.end()), programs.end());
  return programs;
}

bool ProgramHistory::is_placed_at_exec(pid_t pid) const {
  const auto found = processes_.find(pid);
  const Past* const past = found == processes_.end() ? nullptr : past_of(found->second.key);
  return past != nullptr && leaves_at_exec(*past);
}

void ProgramHistory::placed(pid_t pid) {
  if (const auto found = processes_.find(pid); found != processes_.end())
    found->second.placed = true;
}

void ProgramHistory::ended(const Process& process) {
  Past& past = *records_.change(process.key).mutable_process();
  const bool left_at_exec = leaves_at_exec(past);
  const RunWatch& run = process.run;
  const double took = run.used();
  // A guest tells once a second what its process has used, so one that ended there took longer.
  const bool is_exact = !process.is_away || process.is_final;
  if (is_exact || took > past.seconds())
    past.set_seconds(past.seconds() +
                     (past.has_name() ? kLatestWeight : 1) * (took - past.seconds()));
  past.set_uid(process.program.uid);
  past.set_name(process.program.command);
  if (const auto share = run.busy()) past.set_busy(with_latest(past.busy(), *share));
  if (process.most_memory > 0) past.set_memory_bytes(process.most_memory);
  past.set_runs_to_wait(run.imported_until() > kLongImports
                            ? kRunsAfterFutileStay
                            : std::max(past.runs_to_wait(), 1U) - 1);
  if (run.calls_away()) {
    past.set_in_kernel(false);
  } else if (!process.has_left && took >= kLeastPlacedAtExec) {
    past.set_in_kernel(run.mostly_makes_calls());
    past.set_bytes(with_latest(past.bytes(), run.bytes_per_second()));
  }
  past.set_has_left(past.has_left() || process.has_left || run.was_forced_home());
  if (left_at_exec != leaves_at_exec(past)) at_exec_.reset();
}

}  // namespace drover
