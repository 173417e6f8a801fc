// How many threads run or wait for a CPU, averaged over the time between two looks.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "loadd/sensors/guest_processes.h"
#include "loadd/sensors/kernel_files.h"
#include "loadd/sensors/node_cgroups.h"
#include "loadd/sensors/process_demand.h"
#include "loadd/sensors/processors.h"

namespace drover {

/// On a machine, the kernel sums it up. Not every kernel does, and none for a container: there the
/// processes are looked at, but only now and then as long as hardly anybody waits.
class RunnableThreads {
 public:
  struct Average {
    double all = 0;
    double guests = 0;      ///< of these, those of other nodes' jobs
    double owner_cpus = 0;  ///< that the others have used
  };

  RunnableThreads(const KernelFiles& files, const NodeCgroups& cgroups, bool is_personal);

  /// Since the last call, `passed` ago; `use` is of that time, and `pressure`, the share of it in
  /// which somebody waited, if the kernel tells it.
  Average measure(std::chrono::nanoseconds passed, const ProcessorUse& use,
                  std::optional<double> pressure);
  /// What these processes do, Drover's daemons, is no load.
  void leave_out(std::vector<pid_t> daemons) { daemons_ = std::move(daemons); }
  /// Their processes, as of the last `measure`.
  const std::vector<pid_t>& guests() const { return guests_.found(); }
  /// Who tells of single processes.
  std::string_view source() const { return demand_.source(); }

 private:
  std::optional<double> running_in_container(double time_ns);
  Average told_apart(double all, double running, double time_ns);
  void list_processes();
  double by_processes(double time_ns, std::optional<double> running, bool calm);

  const KernelFiles& files_;
  const NodeCgroups& cgroups_;
  const bool container_;
  GuestProcesses guests_;
  ProcessDemand demand_;
  Growth cpu_time_;
  Growth guests_time_;
  std::vector<pid_t> daemons_;
  std::vector<pid_t> pids_;
  std::optional<std::uint64_t> newest_;  // process or thread, when they were listed
  bool is_part_ = false;                 // of the machine
  unsigned skipped_;                     // looks at the processes since the last one
  bool looked_for_one_period_ = false;   // what is known of the processes is of the last period
};

}  // namespace drover
