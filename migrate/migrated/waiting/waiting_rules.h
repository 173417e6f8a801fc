// Which processes of one job wait, since home has no room for them. It neither reads a clock nor
// looks at a process. Three rules hold whatever the job does:
//
// 1. Lag is bounded. A running process never waits for a CPU, since watchdogs and barriers would
//    notice (but see yielding_rules.h). A command that is held at its exec waits for one for
//    kLongestLag at most.
// 2. Memory is measured. A running process is stopped only while it grows and home is at its
//    reserve. A command also waits while the peak of its kind would not fit above the reserve.
// 3. A wait needs a way out: a move, or the end of a process that was there when the wait began.
//    Without either for kTimeout, the largest stopped process goes on alone. After twice that time
//    all go on, and the kernel decides as it would without Drover.
//
// A process that computes cannot be told from one that spins until a waiter arrives, so rule 3
// applies to both. The exception is a recipe that has not started: its build tool has found that it
// does not depend on those that run, so it waits for kTimeoutOfRecipe while any of them is busy.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "migrate/migrated/jobs/lineage.h"

namespace drover {

class WaitingRules {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  using Wait = Lineage::Wait;

  /// loadd has to order a move within this time.
  static constexpr std::chrono::seconds kTimeout{2};
  static constexpr std::chrono::minutes kTimeoutOfRecipe{10};

  struct Process {
    pid_t pid = 0;
    pid_t parent = 0;
    std::uint64_t bytes = 0;   ///< resident
    std::uint64_t faults = 0;  ///< minor ones, in all
    bool is_busy = false;      ///< it wants a CPU, and is not stopped
    bool is_moving = false;    ///< from home
    bool may_be_stopped = true;
    std::optional<Lineage::HeldCommand> command{};
  };
  struct Home {
    double cpus = 1;
    bool is_only_node = true;     ///< of its cluster, so no move will come
    std::uint64_t available = 0;  ///< bytes, like the next
    std::uint64_t reserve = 0;
  };

  /// The bytes that are kept free in a machine or control group for the desktop, the file cache and
  /// the moves themselves. Where other programs have most of the memory, a job whose processes have
  /// `resident` bytes still gets most of what is left. More `cpus` fill more before they are
  /// stopped.
  static std::uint64_t reserve_of(std::uint64_t total, std::uint64_t available,
                                  std::uint64_t resident, double cpus);

  /// `processes`: all that are at home, oldest first. A command that is not in the result is to
  /// start. The caller updates before the job can have used up half of the reserve.
  const std::map<pid_t, Wait>& update(TimePoint now, const Home& home,
                                      const std::vector<Process>& processes);
  const std::map<pid_t, Wait>& waits() const { return waits_; }

 private:
  /// How a wait for memory has ended without a way out. Such a process is not stopped again.
  enum class Release : std::uint8_t { kNone, kAlone, kWithAll };
  struct Seen {
    TimePoint first;
    Process last;
    Process at_growth;  // as it was when it last grew
    TimePoint grew;
    std::uint64_t tree_bytes = 0;       // with its descendants
    std::uint64_t largest_child = 0;    // the most tree_bytes that one of its children has had
    std::optional<TimePoint> waited{};  // when it first waited for memory
    std::chrono::duration<double> stalled{};  // in such waits, since the last move or end
    std::optional<TimePoint> started{};       // HeldCommand::since of a wait that has ended
    Release release = Release::kNone;
    bool has_failed_to_move = false;  // so another attempt is no way out
  };

  void observe(TimePoint now, const std::vector<Process>& processes);
  void count_stalls(TimePoint now, std::optional<TimePoint> oldest_gone);
  void stop_growing(TimePoint now, const Home& home, const std::vector<Process>& processes);
  void hold_commands(TimePoint now, const Home& home, const std::vector<Process>& processes);
  void end_stalled_waits(const Home& home);
  bool has_released(Release how) const;
  std::uint64_t largest_sibling(const Process& process) const;

  std::map<pid_t, Seen> seen_;
  std::map<pid_t, Wait> waits_;
  TimePoint updated_;
  int busy_ = 0;  // processes that did not wait at the last update
};

}  // namespace drover
