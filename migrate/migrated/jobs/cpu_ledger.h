// What has become of all CPU time of the cluster while a job ran: the job has used it, or there is
// a reason why it has not.
//
// Each interval is booked whole, by what the job's processes were doing at its end:
//
// - CPUs beyond all that its busy processes could use: too few processes.
// - CPUs that were idle while its processes shared others or were moving: the reasons of those.
// - CPUs that it wanted, and that other programs had: other work.
// - CPUs that its processes had: what they would be waiting for there. The CPU time that they turn
//   out to have used is subtracted from that when it is told, which may be much later.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "migrate/migrated/jobs/reason_tally.h"

namespace drover {

/// The nodes at one moment. All figures are CPUs.
struct ClusterLoad {
  struct Node {
    double cpus = 0;
    double wanted = 0;  ///< by all that runs there

    /// The part of what it wants that a process gets there.
    double share() const { return wanted > cpus ? cpus / wanted : 1; }
  };
  std::map<std::string, Node> nodes;
  double cpus = 0;
  double idle = 0;

  /// Sets the two sums.
  void sum_up();
  double share_on(const std::string& node) const;
};

/// A busy process.
struct CpuClaim {
  std::string node{};  ///< empty while it moves
  double cpus = 0;     ///< that it could use
  Why stays{};         ///< why it does not go where CPUs are idle
  Why waits{};         ///< what it is waiting for if it does not use what its node gives it
  std::string command{};
};

class CpuLedger {
 public:
  /// `cluster` counts the claims among what is wanted.
  void book(double seconds, const ClusterLoad& cluster, const std::vector<CpuClaim>& claims,
            Reason why_few = Reason::kFewProcesses);
  /// The job has done its own work for `cpu_s`, of the time that was booked as waiting for that.
  void use(Reason waits, double cpu_s);
  /// So much of what was booked for one reason has turned out to have another.
  void rebook(Reason from, const Why& to, const std::string& command, double cpu_s);
  double booked_for(Reason reason) const { return unused_.cpu_s(reason); }

  /// Fills in `cluster_cpu_ns`, `used_cpu_ns` and `unused`, for the time that has elapsed.
  void describe(local::JobReport& report) const;

 private:
  ReasonTally unused_;
  double seconds_ = 0;
  double cluster_s_ = 0;
  double used_s_ = 0;
  double latest_cpus_ = 0;
};

}  // namespace drover
