// Which VM is to be migrated next (vmbalanced(8), "Decisions"). Without clocks and libvirt.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/vms/host_view.h"

namespace drover {

class VmBalancer {
 public:
  /// The history is on this clock, and outlasts a boot.
  using WallTime = std::chrono::sys_time<std::chrono::milliseconds>;

  /// A VM that has moved, or failed to, rests for so many times `imbalance`; in a drain, once.
  static constexpr int kRests = 10;
  /// Each further failure doubles that, up to this.
  static constexpr std::chrono::hours kLongestRest{24};
  /// Of a CPU: to move a VM with less relieves no host.
  static constexpr double kLeastLoad = 0.1;
  /// A migration is overdue after this time, and that of copying the VM at this rate. Xen reports
  /// no progress, and sends a VM up to six times over, for which 1 Gbit/s leaves time to spare.
  static constexpr std::chrono::minutes kOverdueAfter{10};
  static constexpr std::uint64_t kOverdueBytesPerSecond = 10'000'000;

  /// `imbalance`: how long one has to last. Jobs move within seconds, so what is left by then is
  /// what they do not mend.
  explicit VmBalancer(std::chrono::seconds imbalance) : imbalance_(imbalance) {}

  /// To be called once in each kVmPeriod. Sets the notes of all named VMs.
  std::optional<local::VmMove> decide(WallTime now, std::vector<HostView>& hosts,
                                      const local::VmHistory& history,
                                      const PlacementSettings& settings);
  /// Whether the last call has seen a migration under way that is not overdue.
  bool is_migrating() const { return is_migrating_; }
  /// Whether that VM has been migrating for so long, by anyone's order, that others no longer wait.
  bool is_overdue(const std::string& uuid) const;
  /// The name of a VM that the last two calls have seen on several hosts without one; or empty.
  std::string duplicate() const { return duplicate_calls_ > 1 ? duplicate_ : ""; }

 private:
  struct Round;
  struct Candidate {
    local::Vm* vm;
    const Place* from;
    const Place* to;
    double gain;  ///< for each byte that has to be copied
  };
  struct HostState {
    std::chrono::seconds unbalanced_for{0};
    std::optional<WallTime> draining_since;
  };
  struct Migration {
    std::chrono::seconds lasted{0};
    std::uint64_t bytes = 0;
    std::string host;  ///< the last that has listed the VM
  };

  void time_migrations(const std::vector<HostView>& hosts, const local::VmHistory& history);
  void survey(const std::vector<HostView>& hosts, const local::VmHistory& history, Round& round);
  std::optional<Candidate> choose_from(const Round& round, HostView& host) const;
  Result<Candidate> find_target(const Round& round, const HostView& host, local::Vm& vm) const;
  Status check_rest(const Round& round, const local::Vm& vm, const Place& to) const;
  bool has_lasted(const Round& round, const Candidate& candidate) const;

  std::chrono::seconds imbalance_;
  std::map<std::string, HostState> hosts_;
  std::map<std::string, Migration> migrations_;  // by UUID
  std::uint64_t last_move_ = 0;
  bool is_migrating_ = false;
  std::string duplicate_;
  std::uint64_t duplicate_calls_ = 0;
};

}  // namespace drover
