#include "migrate/migrated/requests/job_reports.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "common/clock.h"
#include "common/foreign_words.h"
#include "migrate/migrated/moves/move_messages.h"

namespace drover {

JobReports::JobReports(EventLoop& loop, const DaemonSettings& settings, JobRegistry& jobs)
    : settings_(settings), jobs_(jobs), timer_(loop.every(kPeriod, [this] { sample(); })) {
  placement_.set_cpus(static_cast<double>(sysconf(_SC_NPROCESSORS_ONLN)));
}

Status JobReports::take(const local::TellPlacement& placement) {
  const auto is_possible = [](double figure) { return figure > 1e-3 && figure < 1e5; };
  if (!is_possible(placement.cpus())) return malformed("invalid number of CPUs");
  for (const auto& [node, speed] : placement.speeds())
    if (!is_possible(speed)) return malformed("invalid speed");
  placement_ = placement;
  return {};
}

local::JobReport JobReports::report(const JobRoot& root) {
  sample();
  local::JobReport report;
  report.set_processes(root.forgotten);
  std::int64_t began_ns = now_ns(CLOCK_REALTIME), ended_ns = 0;
  for (const auto& [number, member] : jobs_.lineage().all()) {
    if (member.foreign || !member.root->is_part_of(root.id)) continue;
    report.set_processes(report.processes() + 1);
    began_ns = std::min(began_ns, member.began_ns);
    ended_ns = std::max(ended_ns, member.ended_ns);
    // What it leaves behind, as Podman does, is not waited for.
    if (member.pid == root.pid && member.ended_ns == 0) report.set_runs(true);
  }
  if (report.runs()) ended_ns = now_ns(CLOCK_REALTIME);
  report.set_elapsed_ns(static_cast<std::uint64_t>(std::max(ended_ns, began_ns) - began_ns));
  root.usage.describe(settings_.node, placement_, report);
  return report;
}

void JobReports::sample() {
  auto members = jobs_.lineage().present();
  std::ranges::sort(members, {}, &Lineage::Member::number);
  std::map<JobRoot*, std::vector<JobUsage::Process>> by_job;
  for (const Lineage::Member* member : members) {
    const auto status = sleepers_.read(member->pid);
    if (!status || status->start_ticks > member->start_ticks) continue;
    const Job* const own = member->has_record() ? member->job.get() : nullptr;
    const JobUsage::Process process{
        *status, own != nullptr && own->away() ? own->away_rss_bytes : status->rss_bytes,
        why_it_stays(*status, own)};
    for (JobRoot* root : {member->root.get(), member->root->outermost.get()})
      if (root != nullptr && root->uid == status->owner()) by_job[root].push_back(process);
  }
  for (const auto& [root, processes] : by_job) {
    root->usage.sample(EventLoop::Clock::now(), processes, placement_);
    if (root->usage.stuck_for() >= kStuckBeforeNotice) give_notice(*root);
  }
}

// loadd knows only that a move was refused.
std::string JobReports::why_it_stays(const ProcessStatus& process, const Job* own) const {
  if (!placement_.stays().contains(process.pid) || (own != nullptr && own->away())) return "";
  const auto objections = objections_to_moving(process, settings_.may_leave(), true);
  if (!objections.empty()) return process.state == 'Z' ? "" : objections.front();
  if (own == nullptr || own->last_refusal.empty()) return placement_.stays().at(process.pid);
  const std::size_t colon = own->last_refusal.find(": ");
  return own->last_refusal.substr(colon == std::string::npos ? 0 : colon + 2);
}

void JobReports::give_notice(JobRoot& root) const {
  if (root.outermost || std::exchange(root.has_said_it_stays, true)) return;
  const JobPtr job = jobs_.find(root.id);
  if (!job || job->options.never_automatic) return;
  local::JobReport report;
  root.usage.describe(settings_.node, placement_, report);
  const auto terminal = JobStderr::of(*job, Notice::kGoesOn);
  if (report.stays().empty() || !terminal) return;
  terminal->say(fmt::format("drover: {}: {} stays on {}: {} (mosstat --report {})", root.pid,
                            plain_words(report.stays(0).command()), settings_.node,
                            plain_words(report.stays(0).why()), root.pid));
}

}  // namespace drover
