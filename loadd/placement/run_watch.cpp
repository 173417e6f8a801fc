#include "loadd/placement/run_watch.h"

#include <algorithm>
#include <cmath>

namespace drover {
namespace {

/// The kernel tells CPU time in steps of 10 ms.
constexpr double kLeastCountedSpan = 0.035;
/// The share of system time is sampled by the tick: it is a mean over so long.
constexpr double kSystemShareSpan = 0.2;

/// The kernel counts only reads and writes (proc(5), /proc/PID/io). A program that is starting
/// looks many names up for each: cc1plus makes 5,500 calls to read its headers, Python 8,900 to
/// import scipy.stats.
constexpr double kStartingFor = 1;
constexpr double kCallsPerTransferWhenStarting = 10;

/// Who spends more of its time in the kernel is taken to make calls without end, as find does. It
/// may be page faults instead: after a while it is tried, and its calls are counted.
constexpr double kMostlySystem = 0.55;
constexpr double kCallsIfMostlySystem = 50'000;
constexpr double kTriedAfter = 10;

/// A stay that was shorter has cost more than it was worth.
constexpr double kFutileStay = 0.25;
constexpr int kMostFutileStays = 8;

}  // namespace

RunWatch::Counters RunWatch::Counters::of(const local::Job& job) {
  const auto seconds = [](std::uint64_t ns) { return static_cast<double>(ns) / 1e9; };
  Counters counters{seconds(job.cpu_home_ns() + job.cpu_away_ns()), seconds(job.cpu_away_ns()),
                    seconds(job.cpu_system_ns()), job.reads_and_writes()};
  for (const local::CallCount& call : job.calls()) counters.forced += call.forced_home();
  counters.moves = job.moves();
  return counters;
}

RunWatch::RunWatch(const local::Job& job, bool is_new, std::optional<double> stay)
    : latest_(Counters::of(job)),
      mark_(is_new ? Counters() : latest_),
      forced_(latest_),
      began_(mark_.cpu),
      mean_stay_(stay),
      futile_stays_(stay && *stay < kFutileStay ? 1 : 0) {
  update(job);
}

void RunWatch::update(const local::Job& job) {
  const Counters now = Counters::of(job);
  // The state is that of its first thread.
  working_ = job.runnable() || (job.threads() > 1 && now.cpu > latest_.cpu);
  const bool has_moved = now.moves != latest_.moves;
  latest_ = now;
  if (job.where() != job.home() || has_moved)
    mark_ = now;
  else if (now.cpu - mark_.cpu >= kLeastCountedSpan)
    measure_calls();
  if (job.where() != job.home())
    was_forced_home_ = false;
  else if (now.forced > forced_.forced)
    forced_home();
}

void RunWatch::measure_calls() {
  const double span = latest_.cpu - mark_.cpu;
  const std::uint64_t transfers = latest_.transfers - std::min(mark_.transfers, latest_.transfers);
  transfers_ = static_cast<double>(transfers) / span;
  const double weight = std::min(1.0, span / std::min(used(), kSystemShareSpan));
  system_share_ += weight * ((latest_.system - mark_.system) / span - system_share_);
  mark_ = latest_;
}

void RunWatch::forced_home() {
  const double stay =
      (latest_.away - forced_.away) / static_cast<double>(latest_.forced - forced_.forced);
  futile_stays_ = stay < kFutileStay ? std::min(futile_stays_ + 1, kMostFutileStays) : 0;
  mean_stay_ = (stay + mean_stay_.value_or(stay)) / 2;
  forced_ = latest_;
  was_forced_home_ = true;
}

void RunWatch::started_child() {
  // Who came home for its first one has shown that it can do without for so long.
  between_children_ = latest_.cpu - last_child_.value_or(was_forced_home_ ? began_ : latest_.cpu);
  last_child_ = latest_.cpu;
}

std::optional<double> RunWatch::calls() const {
  if (!transfers_) return std::nullopt;
  const double counted = *transfers_ * (used() < kStartingFor ? kCallsPerTransferWhenStarting : 1);
  const bool mostly_system = system_share_ > kMostlySystem && used() < kTriedAfter;
  return mostly_system ? std::max(counted, kCallsIfMostlySystem) : counted;
}

// As long as before, or as long as it has done without since. At home most of what would have
// brought it there is not seen: that counts half as much after each futile stay.
std::optional<double> RunWatch::expected_stay() const {
  std::optional<double> stay;
  if (mean_stay_)
    stay = std::max(*mean_stay_, std::ldexp(latest_.cpu - forced_.cpu, -futile_stays_));
  if (!last_child_) return stay;
  const double until_next_child = std::max(between_children_, latest_.cpu - *last_child_);
  return std::min(stay.value_or(until_next_child), until_next_child);
}

}  // namespace drover
