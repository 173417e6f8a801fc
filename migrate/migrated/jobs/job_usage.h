// What all processes of a job have used together, and why work has stayed at home.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "migrate/process_status.h"

namespace drover {

class JobUsage {
 public:
  using Clock = std::chrono::steady_clock;
  struct Process {
    ProcessStatus status;
    std::uint64_t bytes = 0;  ///< of memory, wherever it is
    std::string stays{};      ///< why, if it computes on a crowded home
  };

  /// Counts from the job's start. Without this, a report is partial.
  void begin(const ProcessStatus& first);
  /// `charged_ns`: of that, what home's kernel counts as well.
  void add_away(const std::string& node, std::uint64_t cpu_ns, std::uint64_t charged_ns);
  /// Takes all its processes, each read before its children.
  void sample(Clock::time_point now, const std::vector<Process>& processes,
              const local::TellPlacement& cluster);

  /// For how long it has crowded home with nothing computing elsewhere, as of the last sample.
  Clock::duration stuck_for() const { return sampled_ - last_free_; }
  /// Completes a report that has its elapsed time.
  void describe(const std::string& home, const local::TellPlacement& cluster,
                local::JobReport& report) const;

 private:
  struct Seen {
    std::uint64_t own_ns = 0;
    std::uint64_t children_ns = 0;
    bool has_parent = false;  // in the job: that will count it among its children
  };

  void note_stay(const Process& process, std::uint64_t cpu_ns);
  std::uint64_t home_ns() const;
  double seconds_on_home_cpus(const local::TellPlacement& cluster) const;
  double saved_in_window(const local::TellPlacement& cluster, double seconds) const;

  bool is_whole_ = false;
  std::map<pid_t, Seen> seen_;
  std::uint64_t orphans_ns_ = 0;  // of those that have gone without a parent in the job
  std::uint64_t sampled_ns_ = 0;  // lacks short processes, but needs no parent that waits
  std::uint64_t kernel_ns_ = 0;
  std::uint64_t not_at_home_ns_ = 0;  // of that: used away, or before it was a job
  std::map<std::string, std::uint64_t> away_ns_;
  std::uint64_t peak_bytes_ = 0;
  std::map<std::string, local::JobReport::Stay> stays_;
  Clock::time_point began_ = Clock::now();
  Clock::time_point sampled_ = began_, last_free_ = began_, window_began_ = began_;
  double before_window_s_ = 0;  // seconds_on_home_cpus
  double saved_s_ = 0;          // until then
};

}  // namespace drover
