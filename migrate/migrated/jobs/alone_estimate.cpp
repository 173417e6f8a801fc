#include "migrate/migrated/jobs/alone_estimate.h"

#include <algorithm>
#include <utility>

namespace drover {
namespace {

/// Deputies report once a second.
constexpr std::chrono::seconds kEstimateWindow{2};
/// The estimate is to be within a quarter, and CPU times and speeds have errors of their own.
constexpr double kWidestBounds = 1.35;
/// A shell or a pool's parent, with less than this of a worker's CPU time, occupies no CPU.
constexpr double kLeastOfBusiest = 0.1;

}  // namespace

void AloneEstimate::add(const std::string& node, pid_t pid, const Work& work) {
  Work& sum = window_[node][pid];
  sum = {sum.cpu_s + work.cpu_s, std::max(sum.threads, work.threads), work.speed, work.node_cpus,
         sum.overhead_s + work.overhead_s};
}

void AloneEstimate::advance(Clock::time_point now, double home_cpus) {
  home_cpus_ = home_cpus;
  if (is_away_) last_away_ = now;
  if (!is_away_ || now - window_began_ >= kEstimateWindow) close_window(now);
  is_away_ = false;
}

std::optional<double> AloneEstimate::seconds(double elapsed_s, Clock::time_point end) const {
  // What it has left behind has worked on, and cannot be told from the rest.
  if (last_away_ > end + kEstimateWindow) return std::nullopt;
  AloneEstimate whole = *this;
  whole.close_window(std::max(end, window_began_));
  const double at_home_s = std::max(elapsed_s - whole.away_s_, 0.0);
  const double least = at_home_s + whole.least_s_;
  const double most = std::max(least, at_home_s + whole.work_s_ + std::max(whole.idle_s_, 0.0));
  if (least <= 0 || most > kWidestBounds * least) return std::nullopt;
  return 2 * least * most / (least + most);
}

void AloneEstimate::close_window(Clock::time_point now) {
  const double length_s =
      std::chrono::duration<double>(now - std::exchange(window_began_, now)).count();
  const auto window = std::exchange(window_, {});
  if (!std::exchange(was_away_, false)) return;
  double cpu_s = 0, work_s = 0, sure_s = 0, busiest_s = 0, longest_s = 0;
  for (const auto& [node, processes] : window) {
    for (const auto& [pid, work] : processes) {
      const double own_s = std::max(work.cpu_s - work.overhead_s, 0.0) * work.speed;
      cpu_s += work.cpu_s;
      work_s += work.cpu_s * work.speed;
      sure_s += own_s;
      busiest_s = std::max(busiest_s, work.cpu_s);
      longest_s = std::max(longest_s, own_s / work.threads);
    }
  }
  double cpus = 0;  // that it can have kept busy at once
  std::map<pid_t, double> threads_of;
  for (const auto& [node, processes] : window) {
    double there = 0;
    for (const auto& [pid, work] : processes) {
      if (work.cpu_s <= kLeastOfBusiest * busiest_s) continue;
      there = std::min(there + work.threads, work.node_cpus);
      threads_of[pid] = work.threads;
    }
    cpus += there;
  }
  away_s_ += length_s;
  idle_s_ += length_s;
  if (cpus <= 0) return;
  double threads = 0;
  for (const auto& [pid, own] : threads_of) threads += own;
  least_s_ += std::max(sure_s / home_cpus_, longest_s);
  work_s_ += work_s / std::min(home_cpus_, threads);
  // It may be more than the window's length: work that is reported late was missing from the last.
  idle_s_ -= cpu_s / std::min(cpus, threads);
}

}  // namespace drover
