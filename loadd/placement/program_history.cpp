#include "loadd/placement/program_history.h"

#include <algorithm>
#include <bit>
#include <set>

#include "common/local/states.h"
#include "common/log.h"

namespace drover {

namespace {

constexpr double kSecondsPerNs = 1e-9;

/// A process's CPU time is put together from home's and its guest's, and may go back by so much.
constexpr double kJitter = 0.1;

/// Weight of the last run: what a program is used for changes.
constexpr double kLastRun = 0.3;

/// CPU seconds. A shorter program costs its two nodes about as much to move as to run.
constexpr double kLeastPlacedAtExec = 0.1;
constexpr double kMostlyBusy = 0.5;
constexpr int kRunsAfterFutileStay = 20;

/// To serve imports costs home about as much as to run them: between the lookups libraries are
/// mapped, which ends each batch of answers. A program that imports for so many CPU seconds does
/// that at home.
constexpr double kLongImports = 0.15;
constexpr double kCallsWhenImporting = 20'000;

/// CPU seconds. Beyond that a run's own time tells enough.
constexpr double kMostBySiblings = 3;

constexpr std::uint32_t kStoredFormat = 2;
/// At the end of each of its programs. They are written as 0.
constexpr int kUnusedFields = 7;

/// Is no program of anybody's: it asks where the one is to start that it then becomes.
constexpr char kLauncher[] = "mosrun";

/// Those that mosrun has started are placed by it. All others have no record before they move.
bool is_root(const local::Job& job) { return !job.job().empty(); }

double cpu_seconds_of(const local::Job& job) {
  return static_cast<double>(job.cpu_home_ns() + job.cpu_away_ns()) * kSecondsPerNs;
}

}  // namespace

bool ProgramHistory::update(const local::JobList& list,
                            std::span<const KernelAccounting::Exit> exits) {
  for (auto& [pid, process] : processes_) process.seen = false;
  away_.clear();
  importing_.clear();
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
  outlasting_.clear();
  for (const auto& [pid, process] : processes_)
    if (const double time = outlasting_time(process); time > 0)
      outlasting_[process.program] += time;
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
  if (found == processes_.end() || found->second.program != Program(job.uid(), job.command()) ||
      job.cpu_away_ns() == 0)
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
  if (process.has_left || process.is_away || process.program.second != exit.command) return;
  process.run.finish(static_cast<double>(exit.cpu_ns) * kSecondsPerNs,
                     static_cast<double>(exit.system_ns) * kSecondsPerNs);
}

// Not only when the run ends: a build starts the next ones meanwhile.
void ProgramHistory::note_homecoming(const Process& process) {
  const auto past = past_.find(process.program);
  if (past != past_.end() && process.run.needed_home_to_start())
    past->second.runs_to_wait = kRunsAfterFutileStay;
}

bool ProgramHistory::take(const local::Job& job) {
  // The process of a task shows nothing of what its program needs.
  if (job_status_named(job.state()) == JobStatus::kTask) {
    processes_.erase(job.pid());
    if (const auto parent = processes_.find(job.started_by()); parent != processes_.end())
      parent->second.run.started_child();
    return false;
  }
  auto found = processes_.find(job.pid());
  // CPU time that goes back is another process's of the same pid.
  const bool is_new =
      found == processes_.end() || cpu_seconds_of(job) < found->second.cpu - kJitter;
  if (is_new) {
    if (found != processes_.end()) ended(found->second);
    // What ran before this loadd did is where somebody wanted it.
    found = processes_.insert_or_assign(job.pid(), begun(job, true, first_ || is_root(job))).first;
  } else if (found->second.program.second != job.command()) {
    const bool launched = found->second.program.second == kLauncher;
    if (!launched) ended(found->second);
    found->second = begun(job, false, launched);
  } else {
    found->second.run.update(job);
  }
  Process& process = found->second;
  process.cpu = cpu_seconds_of(job);
  process.seen = true;
  process.is_away =
      job.where() != job.home() || job_status_named(job.state()) == JobStatus::kLeaving;
  process.has_left = process.has_left || job.where() != job.home();
  note_homecoming(process);
  process.synchronous = job.synchronous() || !job.slow_file().empty();
  process.most_memory = std::max(process.most_memory, job.rss_bytes());
  if (process.is_away) away_.insert(process.program);
  if (process.run.imported_until() > kLongImports) importing_.insert(process.program);
  return is_new;
}

ProgramHistory::Process ProgramHistory::begun(const local::Job& job, bool is_new,
                                              bool placed) const {
  Program program(job.uid(), job.command());
  const Past* const past = past_of(program);
  const RunWatch run(job, is_new, past != nullptr && past->is_placed_at_exec());
  return {std::move(program), run, 0, placed};
}

ProgramHistory::Run ProgramHistory::run_of(pid_t pid) const {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return {};
  const Process& process = found->second;
  const auto past = past_.find(process.program);
  return {process.run.used(), past == past_.end() ? 0 : past->second.mean,
          process.placed || process.has_left || process.program.second == kLauncher};
}

void ProgramHistory::complete(JobFigures& job, double round_trips) const {
  const auto found = processes_.find(job.pid);
  if (found == processes_.end()) return;
  const Process& process = found->second;
  const Past* const past = past_of(process.program);
  // Only a program that is known to compute leaves before its run has shown its own calls.
  if (past != nullptr && (process.run.calls() || past->is_placed_at_exec()))
    job.promised = past->expected(process.run.used()) + process.cpu - process.run.used();
  if (past != nullptr && job.at_home && job.promised > job.lived)
    job.room = std::max(job.room, past->memory);
  complete_calls(job, process, past, round_trips);
  complete_by_siblings(job, process);
  if (process.has_left || (past != nullptr && past->has_left) || away_.contains(process.program))
    job.lacking = 0;
  job.may_spawn_away = process.run.may_spawn_away() && !process.synchronous;
  job.working = process.run.working();
  job.stay = process.run.expected_stay();
  job.was_forced_home = process.run.was_forced_home();
}

double ProgramHistory::outlasting_time(const Process& process) const {
  const Past* const past = past_of(process.program);
  const bool outlasts =
      past == nullptr || process.run.used() > 2 * past->expected(process.run.used());
  return outlasts && (process.run.working() || process.is_away) ? process.run.used() : 0;
}

// Where runs have computed for some time between them and none has ended, each is expected to last
// that long, as a single one is. They also share the cost of sending their files.
void ProgramHistory::complete_by_siblings(JobFigures& job, const Process& process) const {
  const auto all = outlasting_.find(process.program);
  if (all == outlasting_.end() || !job.at_home || !process.run.calls() ||
      outlasting_time(process) == 0)
    return;
  const double left = std::min(all->second, kMostBySiblings);
  if (left < 2 * job.lived) return;
  job.promised = std::max(job.promised, job.lived + left);
  job.shares_files = true;
}

void ProgramHistory::complete_calls(JobFigures& job, const Process& process, const Past* past,
                                    double round_trips) const {
  CallRates rates;
  if (job.at_home) {
    const auto own = process.run.calls();
    const bool in_kernel = past != nullptr && past->in_kernel;
    rates = own.value_or(in_kernel ? CallRates::kInKernel : CallRates::kStarting);
    if (process.run.is_importing(importing_.contains(process.program)))
      rates.round_trips = std::max(rates.round_trips, kCallsWhenImporting);
    // Those of its siblings may all have been at their start, which this one has behind it.
    if (own) round_trips = std::min(round_trips, own->on_files);
    if (own && process.run.was_forced_home_starting()) job.calls = 0;
    job.calls = std::max({job.calls, rates.round_trips, round_trips});
  } else {
    rates = process.run.calls_away().value_or(CallRates());
  }
  if (process.synchronous) {
    job.calls = std::max(job.calls, rates.on_files);
  } else {
    job.file_calls = rates.on_files;
    job.file_bytes = rates.bytes;
  }
}

const ProgramHistory::Past* ProgramHistory::past_of(const Program& program) const {
  const auto past = past_.find(program);
  return past == past_.end() ? nullptr : &past->second;
}

std::vector<ProgramHistory::Program> ProgramHistory::placed_at_exec() const {
  std::vector<Program> programs;
  for (const auto& [program, past] : past_)
    if (past.is_placed_at_exec()) programs.push_back(program);
  return programs;
}

bool ProgramHistory::is_placed_at_exec(pid_t pid) const {
  const auto found = processes_.find(pid);
  const Past* const past = found == processes_.end() ? nullptr : past_of(found->second.program);
  return past != nullptr && past->is_placed_at_exec();
}

double ProgramHistory::Past::expected(double used) const {
  return used < kLeastPlacedAtExec ? mean : std::max(mean, mean_of_long);
}

bool ProgramHistory::Past::is_placed_at_exec() const {
  return mean >= kLeastPlacedAtExec && busy >= kMostlyBusy && !in_kernel && runs_to_wait == 0;
}

void ProgramHistory::Past::take_time(const Process& process, bool is_first) {
  const double took = process.run.used();
  const auto follow = [&](double& value, bool is_unknown) {
    // A guest tells once a second what its process has used: one that ended there took longer.
    if (!process.is_away || process.is_final || took > value)
      value += (is_unknown ? 1 : kLastRun) * (took - value);
  };
  follow(mean, is_first);
  if (took >= kLeastPlacedAtExec) follow(mean_of_long, mean_of_long == 0);
}

void ProgramHistory::Past::take_needs(const Process& process) {
  const RunWatch& run = process.run;
  if (const auto share = run.busy()) busy = busy > 0 ? busy + kLastRun * (*share - busy) : *share;
  if (process.most_memory > 0) memory = process.most_memory;
  runs_to_wait =
      run.imported_until() > kLongImports ? kRunsAfterFutileStay : std::max(runs_to_wait - 1, 0);
  if (run.calls_away())
    in_kernel = false;
  else if (!process.has_left && run.used() >= kLeastPlacedAtExec)
    in_kernel = run.mostly_makes_calls();
}

void ProgramHistory::Past::visit_fields(auto& past, const auto& visit) {
  const auto each = [&](auto&... fields) { (visit(fields), ...); };
  each(past.mean, past.mean_of_long, past.last, past.has_left, past.busy, past.in_kernel,
       past.runs_to_wait, past.memory);
  for (int i = 0; i < kUnusedFields; ++i) {
    double unused = 0;
    visit(unused);
  }
}

Bytes ProgramHistory::encode() const {
  WireWriter writer;
  writer.number(kStoredFormat);
  for (const auto& [program, past] : past_) {
    writer.number(program.first);
    writer.text(program.second);
    Past::visit_fields(past, [&](auto field) {
      writer.number(std::bit_cast<std::uint64_t>(static_cast<double>(field)));
    });
  }
  return writer.take();
}

Status ProgramHistory::restore(ByteView encoded) {
  WireReader reader(encoded);
  if (reader.number<std::uint32_t>() != kStoredFormat) return malformed("unknown format");
  std::map<Program, Past> all;
  while (reader.remaining() > 0 && !reader.failed() && all.size() < kMostPrograms) {
    const auto uid = reader.number<uid_t>();
    Past& past = all[{uid, std::string(reader.text(encoded.size()))}];
    Past::visit_fields(past,
                       [&]<class T>(T& field) { field = static_cast<T>(reader.record<double>()); });
    ends_ = std::max(ends_, past.last);
  }
  DROVER_CHECK(reader.finish("history of programs"));
  past_ = std::move(all);
  return {};
}

void ProgramHistory::placed(pid_t pid) {
  if (const auto found = processes_.find(pid); found != processes_.end())
    found->second.placed = true;
}

void ProgramHistory::ended(const Process& process) {
  const auto [entry, is_first] = past_.try_emplace(process.program);
  Past& past = entry->second;
  past.take_time(process, is_first);
  past.take_needs(process);
  past.last = ++ends_;
  past.has_left = past.has_left || process.has_left || process.run.was_forced_home();
  if (past_.size() <= kMostPrograms) return;
  past_.erase(
      std::ranges::min_element(past_, {}, [](const auto& other) { return other.second.last; }));
}

}  // namespace drover
