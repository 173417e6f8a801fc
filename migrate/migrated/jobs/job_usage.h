// What all processes of a job have used together, and what has happened to them.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "migrate/migrated/jobs/alone_estimate.h"
#include "migrate/migrated/jobs/cpu_ledger.h"
#include "migrate/migrated/jobs/task_tally.h"
#include "migrate/process_status.h"

namespace drover {

class JobUsage {
 public:
  using Clock = std::chrono::steady_clock;
  struct Process {
    ProcessStatus status;
    Why stays{};            ///< why it uses CPU time at home
    CpuClaim claim{};       ///< at home, what it waits for is left to JobUsage
    bool is_stuck = false;  ///< it computes on a crowded home
    bool waits_for_memory = false;
    bool is_absent = false;   ///< away, moving, or held for a checkpoint
    bool is_hollow = false;   ///< since the last sample, it has only executed forwarded calls
    bool is_charged = false;  ///< home's kernel counts what it is using away
  };
  struct Sample {
    Clock::time_point when;
    std::vector<Process> processes{};  ///< all, each read before its children
    Why unseen_stay{};                 ///< why those stay that begin and end between two samples
    double allowed_cpus = 0;           ///< by their affinity; 0: not known
    bool has_homes_width = false;      ///< it fills home and no more, while other nodes are idle
    bool is_wide = false;              ///< by mosrun --wide
  };
  /// What a deputy has counted since its last report.
  struct Away {
    pid_t pid = 0;
    std::string node;
    std::uint64_t cpu_ns = 0;
    std::uint64_t charged_ns = 0;  ///< of that, what home's kernel counts as well
    std::uint64_t deputy_ns = 0;
    std::uint64_t supervisor_ns = 0;
    std::uint64_t calls = 0;        ///< forwarded, or answered on the node
    std::uint64_t round_trips = 0;  ///< of those, the forwarded
  };
  struct ForcedHome {
    pid_t pid = 0;
    std::string command;
    std::string call;
    std::chrono::nanoseconds duration{};
  };

  /// Counts from the job's start. Without this, a report is partial.
  void begin(const ProcessStatus& first);
  void add_away(const Away& away);
  /// A move, a failed one, a recovery or a loss, as the history has it.
  void add_move(const local::Move& move);
  void add_forced_home(const ForcedHome& move);
  /// A task of the program `command` has started or ended.
  void add_task(pid_t pid, const local::TaskRun& task, const std::string& command,
                const local::TellPlacement& cluster, std::uint64_t system_ns = 0);
  TaskTally& tasks() { return tasks_; }
  void raise_peak(std::uint64_t bytes) { peak_bytes_ = std::max(peak_bytes_, bytes); }
  void sample(const Sample& sample, const std::string& home, const local::TellPlacement& cluster,
              const ClusterLoad& load);

  /// The CPUs that a process has used at home since the last sample.
  double cpus_since_sample(const ProcessStatus& process) const;
  /// The node on which it has used more CPU time than on any other, and at home; or empty.
  std::string main_node() const;
  std::uint64_t peak_bytes() const { return peak_bytes_; }
  /// For how long it has crowded home with nothing computing elsewhere, as of the last sample.
  Clock::duration stuck_for() const { return sampled_ - last_free_; }
  /// For how long it has had home's width, in all.
  Clock::duration at_homes_width() const { return at_homes_width_; }
  /// When one of its processes was last seen to use CPU time, here or away.
  Clock::time_point last_busy() const { return last_busy_; }
  /// Completes a report that has the time elapsed until `end`.
  void describe(const std::string& home, const local::TellPlacement& cluster, Clock::time_point end,
                local::JobReport& report) const;

 private:
  struct Seen {
    std::uint64_t own_ns = 0;
    std::uint64_t children_ns = 0;
    bool has_parent = false;    // in the job: that will count it among its children
    std::uint64_t used_ns = 0;  // since the sample before
    Process process{};
  };

  void count_at_home(const Process& process, std::uint64_t cpu_ns, const std::string& home,
                     const local::TellPlacement& cluster);
  void book(const Sample& sample, const std::string& home, const local::TellPlacement& cluster,
            const ClusterLoad& load);
  void add_unsampled_to(AloneEstimate& estimate, const local::TellPlacement& cluster) const;
  Result<AloneEstimate::Bounds> seconds_alone(const local::TellPlacement& cluster, double elapsed_s,
                                              Clock::time_point end) const;

  bool is_whole_ = false;
  std::map<pid_t, Seen> seen_;
  std::uint64_t orphans_ns_ = 0;  // of those that have gone without a parent in the job
  std::uint64_t sampled_ns_ = 0;  // lacks short processes, but needs no parent that waits
  std::uint64_t kernel_ns_ = 0;
  std::uint64_t not_at_home_ns_ = 0;  // of that: used away, or before it was a job
  std::uint64_t counted_ns_ = 0;      // by count_at_home
  std::uint64_t unseen_ns_ = 0;       // of that: beyond sampled_ns_
  std::uint64_t deputies_ns_ = 0;
  std::map<std::pair<std::string, pid_t>, Away> unsampled_;  // since the last sample
  local::JobReport totals_;  // what other nodes have used; moves and incidents
  std::uint64_t peak_bytes_ = 0;
  ReasonTally stays_;
  CpuLedger ledger_;
  Why home_waits_ =
      Reason::kOtherWork;  // what takes the CPU time that its processes do not get there
  Clock::duration at_homes_width_{};
  double cpus_of_thread_ = 1;
  TaskTally tasks_;
  Clock::time_point sampled_ = Clock::now(), last_free_ = sampled_, last_busy_ = sampled_,
                    booked_ = sampled_;
  AloneEstimate estimate_{sampled_};
};

}  // namespace drover
