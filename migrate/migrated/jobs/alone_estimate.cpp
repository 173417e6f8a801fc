#include "migrate/migrated/jobs/alone_estimate.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace drover {
namespace {

/// Deputies report once a second.
constexpr std::chrono::seconds kEstimateWindow{2};
/// The harmonic mean of the bounds is then within 15 % of both.
constexpr double kWidestBounds = 1.35;
/// A shell or a pool's parent, with less than this of a worker's CPU time, occupies no CPU.
constexpr double kLeastOfBusiest = 0.1;

/// Tasks that have run for less of a window have changed nothing that the estimate would show.
constexpr double kLeastForTasks = 0.1;
/// A task that sleeps is discarded, so the rest of its time it has waited for its files or its
/// node. Beyond so many times its CPU time, a reader of its output is the likelier cause.
constexpr double kMostWaitOfTask = 10;
/// A task may wait for a reader of its output for days. What it did before these is not counted.
constexpr std::size_t kMostOpenWindows = 1000;

double seconds_between(AloneEstimate::Clock::time_point from,
                       AloneEstimate::Clock::time_point until) {
  return std::max(std::chrono::duration<double>(until - from).count(), 0.0);
}

}  // namespace

void AloneEstimate::Window::add(const std::string& node, pid_t pid, const Work& more) {
  Work& sum = work[node][pid];
  sum = {sum.cpu_s + more.cpu_s,
         std::max(sum.threads, more.threads),
         more.speed,
         more.node_cpus,
         sum.overhead_s + more.overhead_s,
         sum.least_overhead_s + more.least_overhead_s,
         sum.waited_s + more.waited_s};
}

void AloneEstimate::add(const std::string& node, pid_t pid, const Work& work) {
  windows_.back().add(node, pid, work);
}

void AloneEstimate::begin_task(pid_t pid, Clock::time_point now) {
  if (free_lanes_.empty()) free_lanes_.insert(-1 - static_cast<pid_t>(tasks_.size()));
  const pid_t lane = *free_lanes_.rbegin();
  if (tasks_.try_emplace(pid, Task{now, lane}).second) free_lanes_.erase(lane);
}

void AloneEstimate::end_task(pid_t pid, const std::string& node, const Work& work,
                             Clock::time_point now) {
  const auto ended = tasks_.extract(pid);
  if (!ended) return;
  const auto& [began, lane] = ended.mapped();
  free_lanes_.insert(lane);
  const double length_s = seconds_between(began, now);
  Clock::time_point until = now;
  for (auto window = windows_.rbegin(); window != windows_.rend() && until > began; ++window) {
    const double part_s = seconds_between(std::max(began, window->began), until);
    Work part = work;
    for (double* seconds : {&part.cpu_s, &part.overhead_s, &part.least_overhead_s})
      *seconds *= part_s / length_s;
    part.threads = std::max(1.0, std::round(work.cpu_s / length_s));
    if (part.cpu_s > 0) window->add(node, lane, part);
    window->task_s += part_s;
    window->waited_s += std::min(part_s, kMostWaitOfTask * part.cpu_s);
    until = std::min(until, window->began);
  }
}

void AloneEstimate::advance(Clock::time_point now, double home_cpus) {
  home_cpus_ = home_cpus;
  if (is_away_) last_away_ = now;
  const bool goes_on = std::exchange(is_away_, false) || !tasks_.empty();
  if (!goes_on || now - windows_.back().began >= kEstimateWindow) windows_.push_back({now});
  Clock::time_point oldest = now;
  for (const auto& [pid, task] : tasks_) oldest = std::min(oldest, task.began);
  while (windows_.size() > 1 && (windows_[1].began <= oldest || windows_.size() > kMostOpenWindows))
    close_first_window(windows_[1].began);
}

bool AloneEstimate::has_been_away() const {
  return away_s_ > 0 || std::ranges::any_of(windows_, [](const Window& window) {
           return window.was_away || window.task_s > 0;
         });
}

std::optional<AloneEstimate::Bounds> AloneEstimate::bounds(double elapsed_s,
                                                           Clock::time_point end) const {
  // What it has left behind has worked on, and cannot be told from the rest.
  if (last_away_ > end + kEstimateWindow) return std::nullopt;
  AloneEstimate whole = *this;
  while (!whole.windows_.empty())
    whole.close_first_window(whole.windows_.size() > 1 ? whole.windows_[1].began : end);
  const double at_home_s = std::max(elapsed_s - whole.away_s_, 0.0);
  const double least = at_home_s + whole.least_s_;
  const double most = std::max(least, at_home_s + whole.work_s_ + std::max(whole.idle_s_, 0.0));
  return Bounds{least, most};
}

std::optional<double> AloneEstimate::Bounds::estimate_s() const {
  if (least_s <= 0 || most_s > kWidestBounds * least_s) return std::nullopt;
  return 2 * least_s * most_s / (least_s + most_s);
}

void AloneEstimate::close_first_window(Clock::time_point end) {
  const Window first = std::move(windows_.front());
  windows_.pop_front();
  const double length_s = seconds_between(first.began, end);
  if (!first.was_away && first.task_s <= kLeastForTasks * length_s) return;
  const auto& window = first.work;
  double cpu_s = 0, work_s = 0, sure_s = 0, busiest_s = 0, longest_s = 0, for_calls_s = 0;
  for (const auto& [node, processes] : window) {
    for (const auto& [pid, work] : processes) {
      const double own_s = std::max(work.cpu_s - work.overhead_s, 0.0) * work.speed;
      cpu_s += work.cpu_s;
      work_s += std::max(work.cpu_s - work.least_overhead_s, 0.0) * work.speed;
      sure_s += own_s;
      for_calls_s += work.waited_s;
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
  double threads = 0;
  for (const auto& [pid, own] : threads_of) threads += own;
  // It may be negative: work that is reported late was missing from the last window.
  const double idle_s = length_s - (cpus > 0 ? cpu_s / std::min(cpus, threads) : 0);
  // Threads wait for their calls side by side.
  const double explained_s = first.waited_s + for_calls_s / std::max(threads, 1.0);
  idle_s_ += idle_s - std::clamp(idle_s, 0.0, explained_s);
  if (cpus <= 0) return;
  least_s_ += std::max(sure_s / home_cpus_, longest_s);
  work_s_ += work_s / std::min(home_cpus_, threads);
}

}  // namespace drover
