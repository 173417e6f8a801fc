#include "migrate/migrated/jobs/cpu_ledger.h"

#include <algorithm>

#include "common/placement/seconds.h"

namespace drover {
namespace {

/// The first of each loss, which is its largest, stands for all of it.
std::vector<local::JobReport::Stay> by_loss(const std::vector<local::JobReport::Stay>& reasons) {
  std::vector<local::JobReport::Stay> losses;
  const auto loss = [](const local::JobReport::Stay& one) {
    return loss_of(reason_named(one.code()));
  };
  for (const local::JobReport::Stay& reason : reasons) {
    const auto found = std::ranges::find(losses, loss(reason), loss);
    if (found == losses.end())
      losses.push_back(reason);
    else
      found->set_cpu_ns(found->cpu_ns() + reason.cpu_ns());
  }
  std::ranges::sort(losses, std::greater(), &local::JobReport::Stay::cpu_ns);
  return losses;
}

}  // namespace

void ClusterLoad::sum_up() {
  cpus = idle = 0;
  for (const auto& [name, node] : nodes) {
    cpus += node.cpus;
    idle += std::max(0.0, node.cpus - node.wanted);
  }
}

double ClusterLoad::share_on(const std::string& node) const {
  const auto found = nodes.find(node);
  return found == nodes.end() ? 0 : found->second.share();
}

void CpuLedger::book(double seconds, const ClusterLoad& cluster,
                     const std::vector<CpuClaim>& claims, Reason why_few) {
  seconds_ += seconds;
  cluster_s_ += seconds * cluster.cpus;
  latest_cpus_ = cluster.cpus;
  double wanted = 0, given = 0;
  for (const CpuClaim& claim : claims) {
    const double part = claim.cpus * cluster.share_on(claim.node);
    unused_.add(claim.waits, claim.command, seconds * part);
    wanted += claim.cpus;
    given += part;
  }
  unused_.add(why_few, "", seconds * (cluster.cpus - wanted));
  const double lacking = std::min(wanted, cluster.cpus) - given;
  if (lacking <= 0) return;
  const double idle = std::min(lacking, cluster.idle);
  unused_.add(Reason::kOtherWork, "", seconds * (lacking - idle));
  for (const CpuClaim& claim : claims) {
    const double unmet = claim.cpus * (1 - cluster.share_on(claim.node));
    unused_.add(claim.stays, claim.command, seconds * idle * unmet / (wanted - given));
  }
}

void CpuLedger::use(Reason waits, double cpu_s) {
  unused_.subtract(waits, cpu_s);
  used_s_ += cpu_s;
}

void CpuLedger::rebook(Reason from, const Why& to, const std::string& command, double cpu_s) {
  const double booked = std::clamp(unused_.cpu_s(from), 0.0, cpu_s);
  unused_.subtract(from, booked);
  unused_.add(to, command, booked);
}

// The samples miss the job's last moments, and go on while a process that it has left behind
// sleeps. They also miss short processes, so the losses are scaled to what was not used.
void CpuLedger::describe(local::JobReport& report) const {
  const double unsampled_s = latest_cpus_ * (seconds_of_ns(report.elapsed_ns()) - seconds_);
  const double cluster_s = cluster_s_ + unsampled_s;
  if (cluster_s <= 0) return;
  const double used_s = std::min(used_s_, cluster_s);
  report.set_cluster_cpu_ns(static_cast<std::uint64_t>(cluster_s * 1e9));
  report.set_used_cpu_ns(static_cast<std::uint64_t>(used_s * 1e9));
  ReasonTally unused = unused_;
  unused.subtract(Reason::kFewProcesses, std::max(0.0, -unsampled_s));
  std::vector<local::JobReport::Stay> losses = by_loss(unused.sorted());
  double booked_ns = 0;
  for (const local::JobReport::Stay& loss : losses) booked_ns += static_cast<double>(loss.cpu_ns());
  for (local::JobReport::Stay& loss : losses) {
    if (loss.cpu_ns() == 0) continue;
    const double share = static_cast<double>(loss.cpu_ns()) / booked_ns;
    loss.set_cpu_ns(static_cast<std::uint64_t>(share * (cluster_s - used_s) * 1e9));
    *report.add_unused() = std::move(loss);
  }
}

}  // namespace drover
