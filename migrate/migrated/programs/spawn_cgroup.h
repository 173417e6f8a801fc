// The control groups that deputies and guests run in (cgroups(7); both versions, and both at once).
//
// systemd owns the hierarchy except below a unit with Delegate= (its docs/CGROUP_DELEGATION.md).
// So "drover-guests" and "drover-deputies" are each in the group of a service of that name, and at
// the top only where there is none. Those services are at the top themselves, for weights count
// among siblings only; and they are not migrated's, which is restarted, and needs a usual weight.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <vector>

#include "common/cgroup.h"
#include "common/result.h"
#include "migrate/memory_limits.h"

namespace drover {

/// The files that the deputy of the process `job` writes "0" to, in order to join its groups.
///
/// It is in no group by which the job's processes are listed, signalled or frozen: the job has to
/// outlive a SIGSTOP to all of them, and a freeze that is longer than its lease; and a unit has
/// stopped when its own processes have. In version 2, which has one group for everything, all
/// deputies share "drover-deputies". In version 1 it joins the job's groups of the other
/// controllers, so that what it uses for the job is counted and limited there. The exception is a
/// group of the cpu controller without a quota, for which "drover-deputies" is used too.
std::vector<std::string> deputy_join_files(pid_t job);

/// The same for migrated's other helpers, which stay in its groups of version 1. A new group of the
/// cpu controller allows no real-time threads, and taskd has one (the kernel's
/// scheduler/sched-rt-group.rst).
std::vector<std::string> helper_join_files();

/// Gives "drover-deputies" 16 times the usual CPU weight, or its weight between moves, which is
/// four times the usual one. A process stands still and a node idles
/// until a move is done, and a deputy's nice value counts only within its group (sched(7), "The
/// nice value and group scheduling"). Any other weight is left as it is.
void favor_deputies(bool is_favored);

/// The highest group that we see in the hierarchy of the memory controller; empty if there is none.
std::string top_memory_cgroup();

/// The group of all guests in the hierarchy `top`, whether it has been made or not. One at the top
/// is used for as long as it has guests: memory stays charged to the group in
/// which it was first used, and one limit has to cover all of them.
std::string guests_cgroup(const std::string& top);

/// Starts systemctl(1) to give the guests' unit this weight, which unlike one written to the group
/// outlasts a daemon-reload. The caller reaps the child.
Result<pid_t> start_setting_guests_weight(unsigned weight);

/// Sets the limit of all guests together (guest_memory.h). `top`: as top_memory_cgroup gives it.
Status limit_guests_memory(const std::string& top, std::uint64_t bytes);
/// Sets the size from which the kernel throttles them. Does nothing with cgroup v1.
Status throttle_guests_memory(const std::string& top, std::uint64_t bytes);
/// Removes both, if they are set.
Status lift_guests_memory_limit(const std::string& top);

/// Sets the CPU quota of all guests together, whose group must exist. 0 removes it.
Status limit_guests_cpus(unsigned cpus);

/// CPU time that guests have used here, those that have left included, since the group that they
/// share was made. 0 if there is none.
std::uint64_t guests_cpu_ns();

/// The group of one guest, "drover-guests/NAME". drover-guests, or its unit, has a low CPU weight,
/// so that guests yield to the node's own work.
class GuestCgroup {
 public:
  /// Makes what can be made. What cannot (no cgroups, read-only, no cpu controller) is named
  /// by `shortfall` in words; the guest runs all the same.
  /// `weight`: of all guests together (cpu.weight of cgroup version 2, where others have 100).
  static GuestCgroup make(const std::string& name, unsigned weight);
  /// For a replay of one of this node's own processes: "drover-deputies/NAME". That is the node's
  /// own work, so neither the guests' weight nor their memory limit applies. With their weight, a
  /// replay on a busy home would take ten times as long, or miss its time limit.
  static GuestCgroup make_for_own_job(const std::string& name);
  /// One that was made before; `directories` are what directories() gave then.
  static GuestCgroup made_before(std::vector<std::string> directories);
  GuestCgroup(GuestCgroup&&) = default;
  GuestCgroup& operator=(GuestCgroup&&) = default;

  /// Whether it comes before other guests, though not before the node's own work.
  void set_favored(bool is_favored) const;

  /// What all its processes have used; 0 if that is not known.
  std::uint64_t cpu_ns() const;

  /// Once the guest has ended: kills what it has left behind and removes the group. False if
  /// something in it is still dying: try again in a moment.
  bool remove();
  /// What `remove` could not remove, in words: the directories and who is in them.
  std::string remains() const;

  const std::string& shortfall() const { return shortfall_; }
  /// Whether it is in a unit with another weight than `make` was given: see
  /// start_setting_guests_weight.
  bool unit_has_other_weight() const { return unit_has_other_weight_; }
  const std::vector<std::string>& directories() const { return directories_; }
  /// The files that a process writes "0" to in order to join.
  std::vector<std::string> join_files() const;

 private:
  GuestCgroup() = default;
  Status make_in(const CgroupDirectory& own, const std::string& name, unsigned weight);

  std::vector<std::string> directories_;
  std::string shared_memory_group_;  // of version 1, where it needs none of its own
  std::string shortfall_;
  bool unit_has_other_weight_ = false;
};

}  // namespace drover
