#include "loadd/placement/job_reservations.h"

#include <algorithm>
#include <ranges>

namespace drover {
namespace {

/// A node's vector still has a reservation for so long after its job has ended.
constexpr std::chrono::seconds kReleaseDelay{3};
/// No vector is believed that is older.
constexpr std::chrono::seconds kLongestMemory{30};

}  // namespace

void JobReservations::grant(TimePoint now, pid_t job, const std::string& node,
                            const Resources& reserved) {
  if (reserved.is_empty()) return;
  jobs_[job].reserved = reserved;
  jobs_[job].nodes[node].seen = now;
}

void JobReservations::update(TimePoint now, const std::vector<Process>& processes,
                             const std::function<TimePoint(const std::string&)>& measured) {
  std::map<pid_t, std::map<std::string, Use>> uses;
  for (const Process& process : processes) {
    jobs_[process.job].reserved = process.reserved;
    Use& use = uses[process.job][process.node];
    use.used += process.used;
    use.has_task = use.has_task || process.is_task;
    use.has_lasting_work = use.has_lasting_work || (process.used.cpus > 0 && !process.is_new);
  }
  std::vector<pid_t> ended;
  for (auto& [pid, job] : jobs_) {
    if (const auto found = uses.find(pid); found != uses.end())
      follow(now, job, found->second);
    else if (job.is_listed || now > job.nodes.begin()->second.seen + kGrace)
      ended.push_back(pid);
    for (auto& [node, holding] : job.nodes) {
      const TimePoint since = std::max(measured(node), now - kLongestMemory);
      while (holding.bytes.size() > 1 && holding.bytes[1].first <= since) holding.bytes.pop_front();
    }
  }
  for (const pid_t pid : ended) release(now, pid);
  for (std::deque<Released>& all : released_ | std::views::values)
    while (!all.empty() && all.front().when < now - kLongestMemory) all.pop_front();
}

void JobReservations::follow(TimePoint now, Job& job, const std::map<std::string, Use>& uses) {
  job.is_listed = true;
  const bool is_away = uses.size() > uses.count(home_);
  std::erase_if(job.nodes, [&](auto& entry) {
    auto& [node, holding] = entry;
    if (node == home_ || uses.contains(node)) return false;
    holding = {.seen = holding.seen, .threads = 0};
    if (!is_away && now <= holding.seen + kGrace) return false;
    released_[node].push_back({now, job.reserved});
    return true;
  });
  const bool holds_other = is_away || job.nodes.size() > job.nodes.count(home_);
  job.was_away = job.was_away || holds_other;
  const bool needs_home = uses.contains(home_) && (!holds_other || uses.at(home_).has_lasting_work);
  if (!needs_home && job.nodes.erase(home_) > 0) released_[home_].push_back({now, job.reserved});
  for (const auto& [node, use] : uses) {
    if (node == home_ && !needs_home) continue;
    Holding& holding = job.nodes[node];
    holding.seen = now;
    holding.threads = use.used.cpus;
    holding.is_of_task = use.has_task;
    if (holding.bytes.empty()) holding.bytes.emplace_back(now, 0);
    holding.bytes.emplace_back(now, use.used.bytes);
  }
}

void JobReservations::release(TimePoint now, pid_t job) {
  const auto ended = jobs_.extract(job);
  if (!ended) return;
  for (const std::string& node : ended.mapped().nodes | std::views::keys)
    released_[node].push_back({now, ended.mapped().reserved});
}

std::unordered_map<std::string, JobReservations::Totals> JobReservations::totals() const {
  std::unordered_map<std::string, Totals> all;
  for (const Job& job : jobs_ | std::views::values)
    for (const auto& [node, holding] : job.nodes) {
      Totals& totals = all[node];
      const Resources unused = holding.unused(job.reserved);
      totals.reserved += job.reserved;
      totals.unused += unused;
      if (holding.is_of_task) totals.unused_bytes_of_tasks += unused.bytes;
    }
  return all;
}

Resources JobReservations::released_since(const std::string& node, TimePoint time) const {
  Resources sum;
  const auto found = released_.find(node);
  if (found == released_.end()) return sum;
  for (const Released& one : found->second | std::views::reverse) {
    if (one.when < time - kReleaseDelay) break;
    sum += one.reserved;
  }
  return sum;
}

std::optional<double> JobReservations::unused_bytes(pid_t job, const std::string& node) const {
  const auto found = jobs_.find(job);
  if (found == jobs_.end() || !found->second.nodes.contains(node)) return std::nullopt;
  return found->second.nodes.at(node).unused(found->second.reserved).bytes;
}

bool JobReservations::has_displaced_job() const {
  return std::ranges::any_of(jobs_ | std::views::values, [this](const Job& job) {
    return job.was_away && job.nodes.size() == 1 && job.nodes.contains(home_);
  });
}

Resources JobReservations::Holding::unused(const Resources& reserved) const {
  const double least = bytes.empty() ? 0 : std::ranges::min(bytes | std::views::values);
  return reserved.beyond({threads, least});
}

}  // namespace drover
