#include "loadd/placement/job_watch.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "common/local/states.h"
#include "common/placement/program_records.h"
#include "common/placement/seconds.h"
#include "loadd/placement/run_watch.h"

namespace drover {

namespace {

/// Rates are over this long: long enough to be steady, short enough to see a change.
constexpr std::chrono::seconds kRateWindow{3};

/// For at least so long a job at home is believed to call as much as it did away.
constexpr CpuSeconds kCallsKeptFor{300};

/// Held by a node that is silent, lost, or on its way: nothing can be ordered.
bool settled(JobStatus status) { return status == JobStatus::kHome || status == JobStatus::kAway; }

}  // namespace

JobFigures figures_of(const local::Job& job) {
  JobFigures out;
  out.pid = job.pid();
  out.uid = job.uid();
  out.job = job.root_job();
  out.where = job.where();
  out.at_home = job.where() == job.home();
  out.settled = settled(job_status_named(job.state()));
  out.is_task = job_status_named(job.state()) == JobStatus::kTask;
  out.is_brief = job.is_brief();
  out.lived = CpuSeconds(seconds_of_ns(job.cpu_home_ns() + job.cpu_away_ns()));
  out.threads = job.threads();
  out.memory = job.has_task() ? job.task().rss_bytes() : job.rss_bytes();
  out.of_files = std::min(job.rss_file_bytes(), out.memory);
  out.lacking = std::max(out.of_files, job.library_bytes());  // they are sent whole
  out.parent = job.started_by();
  out.inherited = std::min(job.inherited_bytes(), out.memory - out.of_files);
  out.room = std::max(job.memory_bytes(), job.expected_bytes());
  out.root_pid = job.root_pid();
  out.reserved = {static_cast<double>(job.cpus()), static_cast<double>(job.memory_bytes())};
  out.waits_for_memory = reason_named(job.waits_code()) == Reason::kWaitsForMemory && !out.is_task;
  out.never_automatic = job.never_automatic();
  out.best = job.best();
  out.only_nodes.assign(job.only_nodes().begin(), job.only_nodes().end());
  out.level = cpu_level_numbered(job.cpu_level());
  out.unfit_nodes.assign(job.unfit_nodes().begin(), job.unfit_nodes().end());
  if (job.since_move_ms() > 0)
    out.since_move = Seconds(static_cast<double>(job.since_move_ms()) / 1000);
  return out;
}

std::vector<JobFigures> JobWatch::update(TimePoint now, const local::JobList& list) {
  std::vector<JobFigures> figures;
  figures.reserve(static_cast<std::size_t>(list.jobs_size()));
  std::unordered_map<pid_t, History> histories;
  histories.reserve(static_cast<std::size_t>(list.jobs_size()));
  for (const local::Job& job : list.jobs()) {
    if (job_status_named(job.state()) == JobStatus::kEnded) continue;
    JobFigures out = figures_of(job);
    if (out.is_task) {  // after a discard it is a new process
      figures.push_back(std::move(out));
      continue;
    }
    History history{{}, now};
    if (const auto before = histories_.find(out.pid); before != histories_.end())
      history = std::move(before->second);
    measure(out, history, {now, out.lived});
    if (out.at_home)
      history.away.reset();
    else
      history.take_away(job, out, seconds_of(now - last_.value_or(now)));
    history.complete(out, now);
    histories.emplace(out.pid, std::move(history));
    figures.push_back(std::move(out));
  }
  histories_ = std::move(histories);
  last_ = now;
  return figures;
}

std::vector<JobFigures> JobWatch::glance(TimePoint now, const local::JobList& list) const {
  std::vector<JobFigures> figures;
  for (const local::Job& job : list.jobs()) {
    if (job_status_named(job.state()) == JobStatus::kEnded) continue;
    JobFigures& out = figures.emplace_back(figures_of(job));
    if (const auto history = histories_.find(out.pid); history != histories_.end())
      history->second.complete(out, now);
  }
  return figures;
}

// The first figures of a stay include its move, so only those after them count.
void JobWatch::History::take_away(const local::Job& told, const JobFigures& job, double passed) {
  const auto follow = [](double& mean, double latest) { mean += kLatestWeight * (latest - mean); };
  const Away latest{told.moves(), static_cast<double>(told.link_bytes()),
                    seconds_of_ns(told.deputy_cpu_ns() + told.cpu_home_ns())};
  const std::optional<Away> before = std::exchange(away, latest);
  follow(cpus, job.cpus);
  follow(calls, told.calls_per_second() * (1 - learning_share(told)));
  lived_away = job.lived;
  if (!before || before->moves != latest.moves || passed <= 0 || !job.settled ||
      (job.since_move && *job.since_move < 2 * passed))
    return;
  follow(link_bytes, std::max(0.0, latest.link_bytes - before->link_bytes) / passed);
  follow(served, std::max(0.0, latest.at_home - before->at_home) / passed);
}

// Calls are only counted while it is away. At home it is believed to make as many until it has run
// as long again. Then that fades, since programs have phases. The calls of a start are believed
// only until that is over.
void JobWatch::History::complete(JobFigures& job, TimePoint now) const {
  const CpuSeconds kept_until = lived_away + std::max(lived_away, kCallsKeptFor);
  const bool were_of_start =
      job.at_home && lived_away <= kLongestStart &&
      job.lived > std::max(kLongestStart, lived_away + CpuSeconds(kLongestStart / 2));
  const double share =
      were_of_start ? 0
                    : kept_until / std::max(job.lived, kept_until) / std::max(Cpus(cpus), kAwake);
  job.calls = PerCpuSecond(calls * share);
  job.file_bytes = PerCpuSecond(link_bytes * share);
  job.served = Cpus(job.at_home ? 0 : served);
  job.watched = Seconds(seconds_of(now - since));
}

void JobWatch::measure(JobFigures& job, History& history, const Sample& sample) const {
  if (!history.samples.empty() &&
      is_another_process(history.samples.back().cpu_seconds, sample.cpu_seconds))
    history = {{}, sample.when};
  auto& samples = history.samples;
  while (samples.size() > 1 && samples[1].when + kRateWindow <= sample.when) samples.pop_front();
  samples.push_back(sample);
  double used = sample.cpu_seconds;
  if (samples.size() > 1) {
    job.span = Seconds(seconds_of(sample.when - samples.front().when));
    used = std::max(0.0, used - samples.front().cpu_seconds);
  } else if (last_) {
    job.span = Seconds(seconds_of(sample.when - *last_));
    used = std::min<double>(used, job.span);  // it may have run before it was a job
  }
  if (job.span > 0) job.cpus = Cpus(used / job.span);
}

}  // namespace drover
