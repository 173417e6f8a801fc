#include "migrate/migrated/jobs/job_usage.h"

#include <algorithm>
#include <cctype>

namespace drover {
namespace {

/// At home alone, each such stretch would have lasted as long as its work takes home's CPUs, and at
/// least as long as it did. Deputies report once a second.
constexpr std::chrono::seconds kEstimateWindow{5};
constexpr std::size_t kMostKindsOfStay = 64, kStaysReported = 3;

double in_seconds(JobUsage::Clock::duration time) {
  return std::chrono::duration<double>(time).count();
}

}  // namespace

void JobUsage::begin(const ProcessStatus& first) {
  is_whole_ = true;
  not_at_home_ns_ = first.cpu_ns + first.children_ns;
}

void JobUsage::add_away(const std::string& node, std::uint64_t cpu_ns, std::uint64_t charged_ns) {
  not_at_home_ns_ += charged_ns;
  if (cpu_ns == 0) return;
  away_ns_[node] += cpu_ns;
  last_free_ = sampled_;
}

void JobUsage::sample(Clock::time_point now, const std::vector<Process>& processes,
                      const local::TellPlacement& cluster) {
  std::map<pid_t, Seen> seen;
  std::uint64_t living_ns = 0, bytes = 0;
  for (const Process& process : processes) {
    const ProcessStatus& status = process.status;
    const auto before = seen_.extract(status.pid);
    const std::uint64_t used_ns =
        status.cpu_ns - std::min(status.cpu_ns, before ? before.mapped().own_ns : 0);
    seen[status.pid] = {status.cpu_ns, status.children_ns, seen.contains(status.parent)};
    sampled_ns_ += used_ns;
    living_ns += status.cpu_ns + status.children_ns;
    bytes += process.bytes;
    if (!process.stays.empty()) note_stay(process, used_ns);
  }
  for (const auto& [pid, gone] : seen_)
    if (!gone.has_parent) orphans_ns_ += gone.own_ns + gone.children_ns;
  seen_ = std::move(seen);
  kernel_ns_ = std::max({kernel_ns_, living_ns + orphans_ns_, sampled_ns_});
  peak_bytes_ = std::max(peak_bytes_, bytes);
  sampled_ = now;
  if (std::ranges::all_of(processes, [](const Process& one) { return one.stays.empty(); }))
    last_free_ = now;
  if (now - window_began_ < kEstimateWindow) return;
  saved_s_ += saved_in_window(cluster, in_seconds(now - window_began_));
  before_window_s_ = seconds_on_home_cpus(cluster);
  window_began_ = now;
}

void JobUsage::describe(const std::string& home, const local::TellPlacement& cluster,
                        local::JobReport& report) const {
  const double rest_s =
      static_cast<double>(report.elapsed_ns()) / 1e9 - in_seconds(window_began_ - began_);
  const double saved_s = saved_s_ + saved_in_window(cluster, std::max(rest_s, 0.0));
  report.set_alone_ns(report.elapsed_ns() +
                      (away_ns_.empty() ? 0 : static_cast<std::uint64_t>(saved_s * 1e9)));
  report.set_partial(!is_whole_);
  report.mutable_cpu_ns()->insert(away_ns_.begin(), away_ns_.end());
  (*report.mutable_cpu_ns())[home] += home_ns();
  report.set_peak_bytes(peak_bytes_);
  std::vector<local::JobReport::Stay> stays;
  constexpr std::uint64_t kNegligibleOneIn = 20;
  for (const auto& [kind, stay] : stays_)
    if (stay.cpu_ns() > home_ns() / kNegligibleOneIn) stays.push_back(stay);
  std::ranges::sort(stays, std::greater(), &local::JobReport::Stay::cpu_ns);
  stays.resize(std::min(stays.size(), kStaysReported));
  for (auto& stay : stays) *report.add_stays() = std::move(stay);
}

// Reasons that differ only in their figures, or in the details at their end, are one.
void JobUsage::note_stay(const Process& process, std::uint64_t cpu_ns) {
  std::string kind = process.stays.substr(0, process.stays.find_first_of(":("));
  std::erase_if(kind, [](unsigned char c) { return std::isdigit(c) != 0; });
  kind += process.status.command;
  if (stays_.size() == kMostKindsOfStay && !stays_.contains(kind)) return;
  local::JobReport::Stay& stay = stays_[kind];
  stay.set_command(process.status.command);
  stay.set_why(process.stays);
  stay.set_cpu_ns(stay.cpu_ns() + cpu_ns);
}

std::uint64_t JobUsage::home_ns() const {
  return kernel_ns_ - std::min(kernel_ns_, not_at_home_ns_);
}

double JobUsage::seconds_on_home_cpus(const local::TellPlacement& cluster) const {
  auto work_ns = static_cast<double>(home_ns());
  for (const auto& [node, cpu_ns] : away_ns_)
    work_ns += static_cast<double>(cpu_ns) *
               (cluster.speeds().contains(node) ? cluster.speeds().at(node) : 1);
  return work_ns / 1e9 / cluster.cpus();
}

double JobUsage::saved_in_window(const local::TellPlacement& cluster, double seconds) const {
  return std::max(seconds_on_home_cpus(cluster) - before_window_s_ - seconds, 0.0);
}

}  // namespace drover
