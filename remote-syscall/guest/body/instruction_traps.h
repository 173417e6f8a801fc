// Makes RDTSC, RDTSCP, RDRAND and RDSEED stop a protected body, so that their results are in its
// journal. Only a body with one thread has them: with several, no replay is promised anyway. In a
// replay the first two stop every thread, since the node's counter is not the lost node's.
//
// The first two fault by PR_SET_TSC(2const). The others cannot be made to, and to patch bytes that
// only look like them would damage the program. So they get the CPU's breakpoints (Intel SDM
// vol. 3B, "Debug Registers"), which cost about 2 us for each context switch in a virtual machine.
#pragma once

#include <csignal>
#include <vector>

#include "common/process/tracing/traced_thread.h"
#include "remote-syscall/guest/body/reading_budget.h"

namespace drover {

struct Body;
struct BodyThread;

/// Where RDRAND or RDSEED seems to begin.
struct RandomSite {
  ForeignAddress address;
  bool is_fallback = false;  ///< RDRAND in a file that has RDSEED, too, which libraries prefer

  bool operator==(const RandomSite&) const = default;
};

/// All functions that take the body need its thread stopped.
class InstructionTraps {
 public:
  /// In place of those that it had.
  Status set(const Body& body, std::vector<RandomSite> sites);
  /// Of code that has been mapped since.
  void add(const Body& body, const std::vector<RandomSite>& sites);
  void note_unsearched_code() { has_all_sites_ = false; }
  /// Before a second thread is made, and when the vDSO reads the clocks again.
  Status remove(const Body& body);
  /// The counter stops all threads until the commit, whatever is removed, and those that they make.
  /// Not all can be stopped then, so each is released at its next reading.
  Status trap_counter_in_replay(const Body& body);
  /// Ends that before the commit. The threads need not be stopped.
  void release_counter() { is_counter_released_ = true; }

  bool are_set() const { return are_set_; }
  /// Whether they are set, and there are breakpoints enough.
  bool are_complete() const { return are_set_ && has_all_sites_; }
  bool has_rested() const { return budget_.has_rested(); }

  /// Whether the signal is of a trap. Then the thread can go on without it.
  Result<bool> take(const Body& body, const BodyThread& thread, const siginfo_t& info);

 private:
  bool set_breakpoints(const Body& body) const;
  Result<std::uint64_t> read_counter(const Body& body, const BodyThread& thread,
                                     ForeignAddress site, std::uint64_t fresh) const;
  bool replays_counter(const Body& body) const;
  Status count_trap(const Body& body);

  bool are_set_ = false;
  bool has_all_sites_ = true;
  bool were_in_replay_ = false;  // so the counter may stop a thread although they are not set
  bool is_counter_released_ = false;
  std::vector<RandomSite> sites_;
  // A trap takes some 20 us.
  ReadingBudget budget_{500, 2000};
};

}  // namespace drover
