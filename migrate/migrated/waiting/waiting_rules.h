// Which processes of one job wait, since home has no room for them. It neither reads a clock nor
// looks at a process.
//
// For memory: the busy processes are taken in order, those first that have grown most, and each is
// charged what it is expected to need yet. One that is growing, and does not fit beside those
// before it, waits. The first always runs, and so shows what the others will need.
//
// For a CPU: of a pool that is far wider than home, the young workers beyond home's CPUs wait while
// other nodes have CPUs for them.
//
// Processes may depend on each other, so every wait ends when the job makes no progress: none of
// its processes grows, moves or ends.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/reason.h"

namespace drover {

class WaitingRules {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  /// For a CPU; and for memory while none of the job's processes is busy, or it is no wider than
  /// home.
  static constexpr std::chrono::seconds kShortPatience{2};
  /// For memory otherwise. Workers that spin look like workers that compute, so then all try
  /// whether they need less than was expected: with half of the reserve, and later with all of it.
  static constexpr std::chrono::seconds kPatienceForHalf{3}, kPatienceForAll{8};
  /// The same without a move or an end, since one that spins may seem to grow.
  static constexpr std::chrono::seconds kPatienceWithGrowth{120};
  /// Then the job is left to the kernel, as it would have been from its start without Drover.
  static constexpr std::chrono::hours kLongestWaitForMemory{1};
  static constexpr std::chrono::seconds kLongestWaitForCpu{30};

  struct Process {
    pid_t pid = 0;
    pid_t parent = 0;
    std::uint64_t program = 0;
    std::uint64_t bytes = 0;         ///< resident
    std::uint64_t shared_bytes = 0;  ///< of those, what it may have had from its parent
    std::uint64_t faults = 0;        ///< minor ones, in all
    double cpu_s = 0;
    bool is_busy = false;    ///< it wants a CPU, unless it waits
    bool is_moving = false;  ///< from home
  };
  struct Home {
    double cpus = 1;
    double idle_cpus_elsewhere = 0;
    bool has_open_nodes = false;
    double available = 0;  ///< bytes, like the next two
    double reserve = 0;
    double swap = 0;  ///< that is free
  };
  struct Wait {
    Reason reason = Reason::kNone;
    TimePoint since;
    std::uint64_t expected_bytes = 0;  ///< that it will have
  };

  /// `processes`: all that are at home, oldest first. To be called often enough for the reserve to
  /// last three times that long.
  const std::map<pid_t, Wait>& update(TimePoint now, const Home& home,
                                      const std::vector<Process>& processes);
  const std::map<pid_t, Wait>& waits() const { return waits_; }

 private:
  /// How much of the reserve those may use that would not fit by what their siblings have needed.
  enum class Leeway : std::uint8_t { kNone, kHalf, kAll };
  struct Seen {
    Process last;
    double pace = 0;  // bytes that it has taken between two updates, when it last grew
    TimePoint grew;
    double most = 0;                    // that it has grown
    std::optional<TimePoint> waited{};  // for memory, until it has shown what it needs
    bool has_waited_for_cpu = false;
    bool has_failed_to_move = false;  // so another attempt is no progress
  };
  struct Program {
    double peak = 0;   // the most that one of its processes has grown
    double usual = 0;  // the same of those that have ended
    double sum = 0;    // of those at home now
    TimePoint rose;
  };

  void observe(TimePoint now, const Home& home, const std::vector<Process>& processes);
  void note_gone(TimePoint now, const Seen& gone);
  bool is_usual(const Process& process) const;
  bool wants_cpu(const Process& process) const {
    return process.is_busy || waits_.contains(process.pid);
  }
  void widen_leeway(TimePoint now);
  void wait_for_memory(TimePoint now, const Home& home, std::vector<const Process*> busy,
                       std::map<pid_t, Wait>& next);
  /// What it lacks of the size that its siblings have had.
  double rest_of(const Process& process) const;
  double need_of(TimePoint now, const Process& process, bool by_siblings) const;
  void wait_for_cpus(TimePoint now, const Home& home, const std::vector<const Process*>& busy,
                     std::map<pid_t, Wait>& next);
  Wait wait_of(TimePoint now, const Process& process, Reason reason) const;

  std::map<pid_t, Seen> seen_;
  std::map<std::uint64_t, Program> programs_;
  std::map<pid_t, Wait> waits_;
  double available_ = 0;
  TimePoint moved_on_;             // a process has last moved or ended, or none has waited
  TimePoint grew_;                 // one that runs
  Leeway leeway_ = Leeway::kNone;  // since then
  bool uses_reserve_ = false;      // all run, since with that they are expected to fit
  bool has_given_up_ = false;      // on waiting for memory while the job is no wider than home
};

}  // namespace drover
