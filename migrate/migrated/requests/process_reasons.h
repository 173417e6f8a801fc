// For reports: how many CPUs a process of a job could use, and why it does not have them. loadd
// tells what placement has decided; what only migrated knows comes first.
#pragma once

#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/requests/memory_objections.h"

namespace drover {

class ProcessReasons {
 public:
  /// Of home, at the moment of a sample.
  struct Situation {
    bool has_loadd = false;
    bool is_crowded = false;
  };

  /// Both outlive this.
  ProcessReasons(const DaemonSettings& settings, JobRegistry& jobs)
      : settings_(settings), jobs_(jobs) {}

  /// Without its reasons. `cpus_at_home`: that it has used there since the last sample.
  CpuClaim claim_of(const ProcessStatus& process, const Lineage::Member& member,
                    double cpus_at_home) const;
  /// `cluster` has the claims of all processes.
  void add_reasons(JobUsage::Process& process, const Lineage::Member& member,
                   const ClusterLoad& cluster, const Situation& home);
  /// Empty if that depends on the process.
  static Why why_all_stay(const JobOptions& options, const Situation& home);
  /// After each sample.
  void examine_memory() { memory_.examine_next(placement().cpus()); }

  /// What one thread can use: a node may have less than one CPU.
  double cpus_of_thread() const { return std::min(1.0, placement().cpus()); }

 private:
  const local::TellPlacement& placement() const { return jobs_.placement(); }
  Why why_moving(const Job& job) const;
  Why why_waiting_away(const Job& job, double given_cpus) const;
  Why why_at_home(const JobUsage::Process& process, const Lineage::Member& member,
                  const Situation& home);
  Why why_not_placed(const ProcessStatus& process, const Lineage::Member& member) const;

  const DaemonSettings& settings_;
  JobRegistry& jobs_;
  MemoryObjections memory_;
};

}  // namespace drover
