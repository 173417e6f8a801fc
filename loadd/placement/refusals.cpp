#include "loadd/placement/refusals.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

namespace drover {

namespace {

constexpr std::chrono::minutes kLongestRest{30};

/// Refused that often, a node or a job is taken to be the reason itself.
constexpr std::size_t kInARow = 2;

}  // namespace

// A refusal during a rest is of a move that was ordered before it, and is no news.
void Refusals::prolong(Rest& rest, TimePoint now, const Why& why, double rest_seconds) {
  if (now < rest.until) return;
  const std::chrono::duration<double> wanted(rest_seconds * std::exp2(std::min(rest.times, 20)));
  rest.until = now + std::chrono::duration_cast<std::chrono::milliseconds>(
                         std::min<std::chrono::duration<double>>(wanted, kLongestRest));
  rest.why = why;
  ++rest.times;
}

void Refusals::refused(TimePoint now, pid_t pid, uid_t uid, const std::string& node,
                       const Error& error, double rest_seconds) {
  const Why why = Why::of(error);
  Job& job = jobs_[pid];
  prolong(job.nodes[node], now, why, rest_seconds);
  if (job.nodes.size() >= kInARow) prolong(job.all, now, why, rest_seconds);
  // What home says is about the job: others of the user may still go.
  if (error.kind != ErrorKind::kNodeRefused) return;
  Node& place = nodes_[{node, uid}];
  place.jobs.insert(pid);
  if (place.jobs.size() >= kInARow) prolong(place.rest, now, why, rest_seconds);
}

void Refusals::accepted(pid_t pid, uid_t uid, const std::string& node) {
  jobs_.erase(pid);
  nodes_.erase({node, uid});
}

void Refusals::keep(const std::unordered_set<pid_t>& jobs) {
  std::erase_if(jobs_, [&](const auto& entry) { return !jobs.contains(entry.first); });
}

Why Refusals::why_resting(TimePoint now, const Rest& rest) {
  const double left = std::chrono::duration<double>(rest.until - now).count();
  if (left <= 0) return {};
  return {rest.why.reason, fmt::format("refused: {} (retry in {:.0f} s)", rest.why.words,
                                       std::max(1.0, std::ceil(left)))};
}

Why Refusals::why_not(TimePoint now, pid_t pid, uid_t uid, const std::string& node) const {
  if (const auto job = jobs_.find(pid); job != jobs_.end() && now < job->second.all.until)
    return why_resting(now, job->second.all);
  if (Why there = why_not_home(now, pid, node); !there.empty()) return there;
  const auto place = nodes_.find({node, uid});
  return place == nodes_.end() ? Why() : why_resting(now, place->second.rest);
}

Why Refusals::why_not_home(TimePoint now, pid_t pid, const std::string& home) const {
  const auto job = jobs_.find(pid);
  if (job == jobs_.end()) return {};
  const auto there = job->second.nodes.find(home);
  return there == job->second.nodes.end() ? Why() : why_resting(now, there->second);
}

}  // namespace drover
